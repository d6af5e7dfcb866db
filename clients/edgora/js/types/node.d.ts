import type { Storage } from "./index.js";

export * from "./index.js";

/** Return a storage in the folder `path`. A missing folder is created, readable only by its owner. */
export declare function folderStorage(path: string): Storage;
