// The client's public API. tsc checks the JavaScript modules against these types.

export type Octets = Uint8Array<ArrayBuffer>;

/** Pixels row by row, gray or RGB, one byte per sample. */
export interface Picture {
  width: number;
  height: number;
  channels: 1 | 3;
  data: Octets;
}

/** An `ImageData`, a `Picture`, or a similar object with 1, 3 or 4 bytes per pixel. */
export interface Pixels {
  width: number;
  height: number;
  data: Uint8Array | Uint8ClampedArray;
}

export type InputFile = Pixels | Blob | Uint8Array | ArrayBuffer | string | string[];

/** What a ready model does, and how its input is prepared: the `card.json` of its folder. */
export interface Card {
  task: "classify" | "detect" | "embed";
  title: string;
  licence?: string;
  source?: string;
  picture?: { shorter: number; longer?: number | null; crop?: number | null; resample?: "bilinear" | "bicubic"; squeeze?: boolean; margin?: "down" | "even" };
  labels?: string[];
  max_tokens?: number;
  truncation_side?: "left" | "right";
  prompt?: string;
  include_prompt?: boolean;
}

/** A ready model, from `UE.model`. It takes a picture; for `embed`, a text or a list of texts. */
export interface Model {
  readonly url: string;
  readonly card: Card;
}

/** The name of a shipped kernel, the bytes of your own WebAssembly module, or a model. */
export type Runnable = string | Octets | Model;

export interface Label {
  label: string;
  /** From 0 to 1. */
  score: number;
}

/** Its sides are fractions of the picture's width and height. */
export interface Box extends Label {
  left: number;
  top: number;
  right: number;
  bottom: number;
}

type Content = Blob | Uint8Array | ArrayBuffer | string;

/** Contents by the path that the program opens; or `File`s, whose path is their `webkitRelativePath` or else their name. */
export type Files = Record<string, Content> | Iterable<File | [string, Content]> | File;

/**
 * A key-value store for keys and tickets, which must survive a reload. A `Map` works, but is lost when the program
 * ends. Values are structured-cloneable.
 */
export interface Storage {
  get(key: string): unknown;
  set(key: string, value: unknown): unknown;
  delete(key: string): unknown;
  keys(): Iterable<string> | Promise<Iterable<string>>;
  /** Run `work` under a lock that all pages with this storage share. */
  exclusively?<T>(work: () => Promise<T>): Promise<T>;
}

export interface LedgerEvent {
  id: number;
  height: number;
  time_ms: number;
  type: string;
  task: string | null;
  server: number | null;
  data: Record<string, unknown>;
}

export interface Progress {
  /**
   * One of trust, waiting, deposit, reading, uploading, uploaded, stored, ordered, brought, running, raised, again,
   * disputed, downloading, verified and exit; or a task's state in lower case; or a ledger event's type.
   */
  stage: string;
  /** A message for the user; "" for a ledger event. */
  sentence: string;
  /** The ticket's id. `task` is the task's id on the ledger. */
  ticket?: string;
  task?: string;
  event?: LedgerEvent;
  /** How far a stage is: bytes of a file, or a run's fuel. While running, it is the server's own word. */
  done?: number;
  total?: number;
}

export interface Settings {
  /** The text of a key file, such as ~/.edgora/ue.key. The default is the storage's key, or else a new key. */
  key?: string;
  /** The only consortium to accept. Without it, the client trusts the first answer and reports that to `onEvent`. */
  genesisId?: string;
  storage?: Storage;
  onEvent?: (progress: Progress) => void;
  /** URLs by server id, to use instead of the servers' public URLs. */
  urls?: Record<number, string>;
  /**
   * Whether to wait for the given nodes when they all fail, and to choose no other source, which can read the input.
   * By default the client goes on with the other validators.
   */
  onlyGivenNodes?: boolean;
  /** The options `verify` and `servers` for all tasks and channels of this client. A task can only be stricter. */
  verify?: boolean;
  servers?: "members" | "any";
  /** Decodes an image file into pixels. */
  readPicture?: (file: Blob) => Promise<Pixels>;
}

export interface Options extends Bounds {
  /** The kernel's arguments by name. For your own module, a list, or one string of space-separated arguments. */
  args?: Record<string, string | number | bigint> | (string | number)[] | string;
  /** Your own module's environment. It sees no other variables. */
  env?: Record<string, string>;
  /** What your own module may read. Each file is encrypted, and uploaded once for all your tasks. */
  files?: Files;
  /** The same for files that anybody may read. They are not encrypted, and all users share one copy. */
  publicFiles?: Files;
  /** Makes your own module's run repeatable: its random bytes follow from this number below 2 ** 128, and its clock starts in 2000. */
  seed?: number | bigint;
  /** The most processor time for your own module. The default is what the servers allow. */
  seconds?: number;
  /** The most memory for your own module, in bytes or as "1GB". By default it is raised as needed. */
  memory?: number | string;
  /** The most to pay in all, in wei. */
  maxCost?: bigint;
  /** With false, the result is one server's word. By default f + 1 servers compute it, and each is paid. */
  verify?: boolean;
  /** With "any" and `verify: false`, any seller may read input and result. By default only trusted servers can. */
  servers?: "members" | "any";
  /** A quote that the user has accepted. The task is offered at that quote's price, and a program keeps to its `maximum`. */
  agreed?: Quote;
  /** The highest price to offer, in gwei per Mfuel, such as 0.02, or the lowest that a server takes. The default is twice the median ask plus forwarding cost. */
  maxPrice?: number | "lowest";
  /** The deadline, in milliseconds after submission. It is free if its server was late. If the run has had its processor
   * time by then, that time is paid, up to the quote's `maximum`. */
  deadlineMs?: number;
  /** Free text of your own. It is stored with the ticket, and returned by `resume` and `tasks`. */
  remark?: string;
  /** With false, the ticket is not stored: `resume` and `tasks` do not know it. For a camera's frames, which soon lose their worth. */
  resumable?: boolean;
  /** How many labels `classify` returns. The default is 5. */
  top?: number;
  /** The least score of a box that `detect` returns. The default is 0.8. */
  threshold?: number;
  /** With true, `embed` cuts a text that is longer than the model reads. By default it refuses such a text. */
  truncate?: boolean;
  /** Where a model runs. The default is native if enough servers have installed it. */
  runtime?: "native" | "sandbox";
  /**
   * The most fuel to pay for. By default it is raised as needed. With it, and without env, files, seconds and memory,
   * your own module is one task on the classic runtime.
   */
  fuelLimit?: number;
  outputOctets?: number;
  memoryPages?: number;
}

export interface Quote {
  /** Of a program or a model; see `Result.runtime`. */
  runtime?: string;
  /** Of a program or a model: the bytes that are sealed and sent, without files. */
  inputBytes?: number;
  /** Of a model. In the sandbox it is known after one run with an input of the same size. */
  expectedFuel?: number;
  /** gwei per Mfuel, with up to three decimals */
  price: number;
  /** Set if a short call offers more to stay at the near server: the price of all other tasks and attempts. */
  usualPrice?: number;
  /** No higher price is offered, whatever the servers ask. */
  maxPrice: number;
  /** The highest possible cost, in wei; of a program, for all its attempts together. */
  maximum: bigint;
  /** The part of `maximum` that pays for checking the result; 0 with `verify: false`. */
  checking: bigint;
  /** The part of `maximum` that pays for gas, assuming that each task is settled alone; 0 where gas is free. */
  settling: bigint;
  /** The expected time on the fastest server that would take the work; of a program, its last run's or else its first attempt's. */
  expectedMs: number;
  /** How far a program may go: processor time, and bytes of memory and output. */
  limits?: { seconds: number; memory: number; output: number };
  fuelLimit: number;
  /** The number of tasks. A large picture is split into strips, one task each. */
  tasks: number;
  /** How many servers would take the task. */
  servers: number;
  /** The server that gets the sealed input. */
  source: number;
  sourceUrl: string;
  /** Why each other live server would not take the task. */
  refusals: string[];
}

export interface Result {
  /** How the run ended: OK, TRAP (a crash, or an exit status other than 0), OUT_OF_FUEL, SLOW, MEMORY, OUTPUT, CANCELLED. */
  code: string;
  /** Why the run failed, with the numbers of a limit that it met; "" if it did not. */
  reason: string;
  /** What would let a program go further. */
  fix: string;
  /** The kernel's raw output, or your own module's standard output. */
  output: Octets;
  /** Of your own module; null if it did not exit by itself. */
  exitStatus?: number | null;
  /** The files that your own module wrote outside /tmp, by path. */
  files?: Map<string, Octets>;
  /** The decoded output of sobel and blur. */
  picture?: Picture;
  /** The decoded output of the other shipped kernels. */
  value?: Record<string, unknown>;
  /** Of `classify`, the best first. */
  labels?: Label[];
  /** Of `detect`, the best first. */
  boxes?: Box[];
  /** Of `embed`, one for each text. */
  vectors?: Float32Array[];
  /** "" for a kernel and "wasi" for a program. For a model, "onnx" is the sandbox, and "native/…" its class. */
  runtime: string;
  /** The executor's log of the run, which is not certified. Fetched only for your own module or a failed run. */
  log: { reason: string; exitStatus: number | null; stderr: string } | null;
  /** The cost of all tasks in wei, without gas. If a run was slow for its fuel, the most that it can be. */
  cost: bigint;
  /** The most that gas can add to `cost`. `Ticket.settled` tells what it has added. */
  maxSettling: bigint;
  fuelUsed: number;
  executors: number[];
  /** The other servers that computed the same. */
  confirmedBy: number[];
  /** One for each strip of a picture, or each attempt of a program. */
  tasks: string[];
  /** The bytes of files that had to be sent. */
  uploaded: number;
  /** The names of the checks that passed. `CHECKS` describes each one. */
  checks: Record<string, true>;
  /** The proof of the result. Save it as JSON for `edgora verify`. */
  proof: object;
}

export interface Ticket {
  /** The id stays the same across reloads. */
  readonly id: string;
  /** The kernel's name, or a model's task; "" for your own module. */
  readonly kernel: string;
  readonly remark: string;
  /** The ledger ids of the ticket's tasks. The list grows as tasks are signed. */
  readonly tasks: string[];
  /** Resolves when all tasks are signed and on the ledger. */
  readonly accepted: Promise<void>;
  result(): Promise<Result>;
  /**
   * Stop: nothing more is uploaded or signed. A running task costs what it has used, and its result has the code
   * CANCELLED. Before that, nothing is paid and `result` rejects.
   */
  cancel(): Promise<void>;
  /** Wait until the servers are paid, or the money is refunded. The deposit has lost `amount`, and `settling` for gas. */
  settled(): Promise<{ state: string; amount: bigint; settling: bigint }>;
  /**
   * All progress from submission until the ticket is paid or has failed. Every reader gets the whole sequence. Ledger
   * events are included from the first access to `events`, or from the start if `onEvent` is set.
   */
  readonly events: AsyncIterable<Progress>;
}

export interface PastTask {
  id: string;
  kernel: string;
  remark: string;
  beganMs: number;
  /** open, delivered, settled, refunded or refused */
  stage: string;
  /** Why it was refused. */
  why: string;
  tasks: string[];
}

export interface Balance {
  /** What may be spent now, in wei. */
  free: bigint;
  reserved: bigint;
  spent: bigint;
}

export interface ExitStatus {
  /** The deposit on the chain, in wei. */
  deposit: bigint;
  /** The chain time from which `withdraw` can pay out the deposit; null if no exit is pending. */
  freeAtMs: number | null;
}

/** A browser's wallet (EIP-1193). */
export interface BrowserWallet {
  request(call: { method: string; params?: unknown[] }): Promise<any>;
}

export interface UE {
  /** A channel to the servers' largest language model. */
  channel(skill: "chat", options?: GenerationOptions): Promise<Channel<string | Question, Generated>>;
  /** A channel to the servers' largest model for speech. */
  channel(skill: "transcribe", options?: GenerationOptions): Promise<Channel<Speech, Generated>>;
  /** A channel to the nearest server: each call takes one round trip, and is certified and paid later, in a segment. */
  channel(kernel: Runnable, options?: ChannelOptions): Promise<Channel>;
  readonly address: string;
  readonly genesisId: string;
  /** Whether the node runs in development mode, where a faucet funds the account automatically. */
  readonly development: boolean;
  /** The key file's text: whoever has it can spend the deposit. */
  readonly key: string;
  /** Open a ready model that a board serves, such as http://127.0.0.1:8080/models/classify. Only its card is fetched. */
  model(url: string | URL): Promise<Model>;
  quote(kernel: Runnable, file?: InputFile, options?: Options): Promise<Quote>;
  submit(kernel: Runnable, file?: InputFile, options?: Options): Ticket;
  compute(kernel: Runnable, file?: InputFile, options?: Options): Promise<Result>;
  /** Run a shipped kernel on this device, with the same output as on a server. It blocks the calling thread. */
  computeHere(kernel: string, file?: InputFile, options?: Options): Promise<Pick<Result, "output" | "picture" | "value">>;
  /**
   * Continue the unfinished tickets of this and earlier page loads, and return them, oldest first. Stored tickets older
   * than an hour are closed instead.
   */
  resume(): Promise<Ticket[]>;
  /** All tickets of this key, newest first. */
  tasks(): Promise<PastTask[]>;
  /** Cancel one task; see `Ticket.cancel`. */
  cancel(task: string): Promise<void>;
  /**
   * Cancel unfinished tickets, close the channels, and end all requests. It waits up to two seconds, and returns the tasks
   * that may still run. `resume` of a later client cancels those of stored tickets.
   */
  close(): Promise<string[]>;
  balance(): Promise<Balance>;
  /**
   * Deposit from a wallet, else from the development chain's faucet, and wait until the ledger knows it. A wallet pays
   * only into the contract's code of this or an earlier release, or into code whose hash is `acceptCode`.
   */
  deposit(wei?: bigint, wallet?: BrowserWallet, options?: { acceptCode?: string }): Promise<Balance>;
  /** Return the deposit on the chain, and the time of its pending exit, if any. */
  standing(): Promise<ExitStatus>;
  /**
   * Request an exit of the whole deposit. A node sends the transaction and pays the gas. New tasks are refused from
   * then on. To move the deposit to another region of the same contract, pass your client for that region as `into`.
   */
  leave(into?: UE): Promise<ExitStatus>;
  /** Pay out the deposit to `address`, or to the other region, once the delay after `leave` has passed. */
  withdraw(): Promise<ExitStatus>;
}

export interface Kernel {
  name: string;
  title: string;
  summary: string;
}

/**
 * Connect to one node, or to several of one consortium. Of several, the nearest gets the tasks and channels, and their
 * order breaks near ties. While it works, the client measures them and follows a user who moves.
 */
export declare function connect(nodes: string | string[], settings?: Settings): Promise<UE>;

/** The shipped kernels. */
export declare const kernels: Kernel[];

/** The checks that every result passes before it is returned: a description for each name. */
export declare const CHECKS: Record<string, string>;

export declare class EdgoraError extends Error {
  code: string;
  detail: string;
  field: string | null;
  fix: string | null;
  /** The ledger rule that refused the request. */
  rule: string | null;
  retryAfterS: number | null;
  /** Whether the error is transient, so that a retry may succeed. */
  readonly passing: boolean;
}

/** Encode a picture as a PNG file. */
export declare function toPng(picture: Picture): Promise<Octets>;

/** `maxCost` is for all calls of the channel. */
export interface ChannelOptions extends Pick<Options, "args" | "env" | "files" | "publicFiles" | "seed" | "seconds" | "memory" | "maxCost" | "maxPrice" | "top" | "threshold" | "truncate" | "runtime" | "verify" | "servers"> {
  /** Whether f + 1 servers compute every segment, each of which is paid. They do, unless `verify` is false. */
  audit?: boolean;
}

/** One server's signed word, until its segment is certified. */
export type Answer = Omit<Result, "fix" | "confirmedBy" | "uploaded" | "checks" | "proof">;

export type GenerationOptions = Pick<ChannelOptions, "maxCost" | "maxPrice" | "audit" | "verify" | "servers">;

export interface Question {
  messages: { role: "system" | "user" | "assistant"; content: string }[];
  maxTokens?: number;
  temperature?: number;
  seed?: number;
  /** A JSON schema that the answer's text fits, unless `maxTokens` cuts it. */
  schema?: object;
  /** Gets all the text so far, whenever it grows. It starts anew if another server has to take over. */
  onText?: (text: string) => void;
}

export interface Speech {
  /** Up to 30 s of one channel, with 16,000 samples a second. */
  samples: Float32Array;
  language?: string;
}

export interface Generated {
  text: string;
  /** With "length", the text was cut. */
  finishReason: "stop" | "length";
  promptTokens: number;
  tokens: number;
  language: string;
  model: string;
  cost: bigint;
  server: number;
  task: string;
}

export interface Channel<Input = InputFile, Output = Answer> {
  /** Many calls may be under way. It rejects with the code "untrusted" once an earlier answer has turned out wrong. */
  call(file?: Input, bounds?: Bounds): Promise<Output>;
  /** Hand over to this server. */
  move(server: number): void;
  /** Have f + 1 servers repeat the latest segment, at your cost. If they differ, its server is fined and this rejects. */
  audit(): Promise<void>;
  /** Wait until all answers are certified. It rejects if one is not. */
  close(bounds?: Bounds): Promise<void>;
  /** The server that gave the latest answer. */
  readonly server: number | null;
  /** What its certified segments cost, in wei. */
  readonly cost: bigint;
  /** The id of each segment's task. */
  readonly tasks: string[];
}

/** Bounds on a wait. A ticket is then cancelled in the background. A channel's call that was sent is still paid. */
export interface Bounds {
  /** Reject with a `DOMException` named "TimeoutError" so many milliseconds after the call, also while offline. */
  timeoutMs?: number;
  /** Reject at once with this signal's reason. */
  signal?: AbortSignal;
}
