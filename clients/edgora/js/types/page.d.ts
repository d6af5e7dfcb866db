import type { Picture, Pixels, Settings, Storage, UE } from "./index.js";

export * from "./index.js";

/** Like `connect` of `edgora`, but keys and tasks are kept in IndexedDB, and pictures may be image files. */
export declare function connect(nodes: string | string[], settings?: Settings): Promise<UE>;
export declare function pageStorage(name?: string): Storage;
/** Decode an image file into pixels, rotated according to its EXIF orientation. */
export declare function readPicture(file: Blob): Promise<Pixels>;
export declare function toImageData(picture: Picture): ImageData;
