/** The port to a sandbox's processes, files and local ports. Optional for drivers. */

import type { PortOptions } from "../network/inbound-routes.ts";
import type { GuestLinks } from "./guest-links.ts";
import type { ProcessRow } from "../commands/process-requests.ts";
import type { GuestUse } from "../resources/sandbox-stats.ts";

/** The size of a terminal. */
export interface TerminalSize {
  readonly columns: number;
  readonly rows: number;
}

export interface GuestCommand {
  /** The program, found by the environment's PATH, and its arguments. */
  readonly argv: readonly string[];
  /** `KEY=VALUE`; of equal keys the last one counts. */
  readonly env: readonly string[];
  /** Name or number, optionally with `:group`. Blank for root. */
  readonly user: string;
  /** That user, if the caller has just found it in `accounts`. Saves a second lookup. */
  readonly account?: GuestUser;
  /** Further groups, by name or number. */
  readonly groups?: readonly string[];
  readonly workingDir: string;
  /** Whether it reads input. Without this its input is empty. */
  readonly hasInput?: boolean;
  /** Runs it in a terminal of this size. Output and errors are then one stream. */
  readonly terminal?: TerminalSize;
  /** Acts like `GuestProcess.kill` unless the process exits in this time, which includes pauses. */
  readonly timeoutMs?: number;
  /** It is the sandbox's main command: its output goes to the log, and the sandbox ends with it. */
  readonly isMain?: boolean;
  /** The sandbox's container, which its main command begins and later commands join. */
  readonly container?: { readonly init?: boolean };
  /**
   * Plain objects that describe the process to a daemon which finds it later. The first one that
   * fits beside the command is kept.
   */
  readonly notes?: readonly object[];
  /** The guest keeps all output for this attachment, and starts no second command with its key. */
  readonly attachmentKey?: string | undefined;
}

export interface ProcessOutput {
  readonly from: "stdout" | "stderr";
  readonly bytes: Uint8Array;
}

/** How a process exited: by itself with a code, or by a signal, whose number is then above 0. */
export interface ProcessEnd {
  readonly code: number;
  readonly signal: number;
  /** Present if its timeout has ended it. Named as in the API, whose events have this object. */
  readonly timed_out?: boolean;
}

export interface OutputReader<Part = ProcessOutput> {
  /** @throws AppError sandbox_unavailable when the connection to the sandbox is lost */
  next(): Promise<IteratorResult<Part, ProcessEnd>>;
  /** Closes this reader. The process continues, and output that nobody reads is discarded. */
  leave(): void;
}

/** Output, or the number of bytes of input that the process has got. */
export type AttachmentEvent = ProcessOutput | { readonly from: "input"; readonly taken: number };

/**
 * One client's input and output of a process. The guest keeps the attachment under the client's key,
 * so the client can continue it over another connection, and through another daemon.
 */
export interface GuestAttachment {
  readonly pid: number;
  /** Its client has started the main command. An agent that keeps no attachments does not tell. */
  readonly hasStartedMain?: boolean | undefined;
  /** False if the process had no open input when the attachment began. */
  readonly takesInput?: boolean | undefined;
  /** Of the next byte of output. Undefined if the guest's agent keeps no attachments. */
  readonly position: number | undefined;
  /** The client sends its input from here on. */
  readonly inputTaken: number;
  /** Its `leave` ends only this connection. */
  readonly events: OutputReader<AttachmentEvent>;
  /** Resolves when the input is copied and the guest can accept more. False after the end. */
  write(input: Uint8Array): Promise<boolean>;
  endInput(): void;
  /** Lets the guest drop the output before the position. */
  confirm(position: number): void;
  /**
   * The client will not return, so the process must not wait for it.
   * @returns false if the connection to the sandbox is lost
   */
  release(): Promise<boolean>;
}

export interface GuestProcess {
  /** Its number among the sandbox's processes. */
  readonly pid: number;
  readonly command: readonly string[];
  /** The note that was kept when it was started. */
  readonly note?: unknown;
  /** Resolves when the process has exited; undefined when the connection to the sandbox is lost. */
  readonly ended: Promise<ProcessEnd | undefined>;
  /**
   * Adds a reader of what it writes from now on. The slowest reader sets the pace of the process,
   * but not of others.
   * @param options.untilPause the reader fails when the sandbox is paused, instead of waiting
   */
  output(options?: { readonly untilPause?: boolean }): OutputReader;
  /**
   * Opens the attachment with which the process was started, or adds one from now on.
   * @throws AppError not_found if the process has ended
   */
  attach(key: string): Promise<GuestAttachment>;
  /** Resolves when the input is copied and the guest can accept more. False after the exit. */
  write(input: Uint8Array): Promise<boolean>;
  endInput(): void;
  /** Sends a signal to the process, or to its process group. */
  signal(number: number, options?: { group?: boolean }): void;
  /**
   * Kills the process and everything that it has started.
   * @throws AppError sandbox_unavailable if the guest has not confirmed that
   */
  kill(): Promise<void>;
  resize(size: TerminalSize): void;
}

/** A file, folder or other entry of a sandbox's file system. */
export interface GuestFile {
  readonly name: string;
  readonly path: string;
  /** A link has the type of its target; `other` is a device, a socket or a broken link. */
  readonly type: "file" | "folder" | "other";
  readonly sizeBytes: number;
  /** Permission bits. */
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly modifiedMs: number;
  /** Target of a symbolic link. */
  readonly target?: string;
  /** Permission bits of that target. Absent when it does not exist. */
  readonly targetMode?: number;
  /** Extended attributes that begin with `user.`; only files have them. */
  readonly attributes?: Readonly<Record<string, string>>;
}

/** A file that is being read. */
export interface GuestContent {
  /** Blank for files whose size the kernel does not know, as in /proc. */
  readonly sizeBytes: number;
  readonly modifiedMs: number;
  readonly bytes: AsyncGenerator<Uint8Array, void>;
}

export interface GuestUser {
  /** Blank when the image has no name for it. */
  readonly name: string;
  readonly uid: number;
  readonly gid: number;
  /** Further groups. */
  readonly groups: readonly number[];
  readonly home: string;
}

/** The users and groups that the image knows now. */
export interface GuestAccounts {
  /**
   * @param wanted name or number, optionally with `:group`; blank for root
   * @throws AppError invalid_request when the image does not know it
   */
  find(wanted: string): GuestUser;
  /** The name, or else the number. */
  userName(uid: number): string;
  groupName(gid: number): string;
}

export interface FolderChange {
  readonly type: "created" | "written" | "removed" | "moved_away" | "changed";
  /** Relative to the watched folder. */
  readonly path: string;
}

export interface FolderWatch {
  /**
   * Yields changes in their order until the folder is gone or the watch is closed. A reader that is
   * much too slow misses some.
   * @throws AppError sandbox_unavailable when the connection to the sandbox is lost
   */
  changes(): AsyncGenerator<FolderChange, void>;
  close(): void;
}

/** A connection to a port of the sandbox. */
export interface GuestConnection {
  /**
   * Yields what the port sends, at the reader's pace, until the port closes the connection. The
   * bytes belong to the reader.
   */
  output(): AsyncGenerator<Uint8Array, void>;
  /** Resolves when the bytes are copied and the guest can accept more. False after the end. */
  write(bytes: Uint8Array): Promise<boolean>;
  endInput(): void;
  close(): void;
}

/** Every path is absolute. A missing path is refused with `file_not_found`. */
export interface GuestFolders {
  /**
   * Lists a folder, in the order of the paths.
   * @param options.depth 1, the default, for the folder's own entries
   */
  list(path: string, options?: { depth?: number }): Promise<readonly GuestFile[]>;
  /**
   * Creates a folder with its parents, which then belong to the user.
   * @returns false when it existed
   */
  make(path: string, options: { user: string }): Promise<boolean>;
  /** Renames a file or folder. It replaces a file that has the new name. */
  move(from: string, to: string): Promise<void>;
  /** Changes the owner of a file, or of a link itself. */
  setOwner(path: string, owner: Pick<GuestUser, "uid" | "gid">): Promise<void>;
  setMode(path: string, mode: number): Promise<void>;
  /** Removes a file, or a folder with everything in it. A missing path is not an error. */
  remove(path: string): Promise<void>;
  /**
   * Watches a folder for changes.
   * @param options.recursive also its folders, and those that are made later
   * @param options.failsOnLoss ends the watch with an error when its reader would miss a change
   * @throws AppError too_many_requests above a limit
   */
  watch(
    path: string,
    options?: { recursive?: boolean; failsOnLoss?: boolean },
  ): Promise<FolderWatch>;
  /**
   * Replaces all extended attributes that begin with the prefix.
   * @throws AppError file_failed, also when the file system has none
   */
  setAttributes(
    path: string,
    prefix: string,
    attributes: Readonly<Record<string, string>>,
  ): Promise<void>;
}

/** The certificate authorities that a guest's programs must trust. */
export interface GuestTrust {
  /** That of the guest's project. */
  readonly certificate?: string;
  /** Those of the node's `ca_file`. */
  readonly nodeCertificates?: readonly string[];
  /** Files that the image's own variables name, whose authorities stay trusted. */
  readonly bundleFiles: readonly string[];
  readonly extraFiles: readonly string[];
  /** `JAVA_HOME`, and the folders of `PATH`. Absent means none. */
  readonly javaHomes?: readonly string[];
  readonly programFolders?: readonly string[];
}

export interface GuestAccess {
  readonly folders: GuestFolders;
  measure(): Promise<GuestUse>;
  accounts(): Promise<GuestAccounts>;
  /**
   * Connects to a port, by default from inside, so that the sandbox's loopback is reached too.
   * Waits for a closed port while a command that `start` has just started still runs.
   * @throws AppError port_closed when nothing listens there
   */
  connect(port: number, options?: PortOptions): Promise<GuestConnection>;
  /**
   * Listens on a port of the sandbox's loopback from now on, and waits for the next connection.
   * @throws Error when the port is taken, or the connection to the sandbox is lost
   */
  accept(port: number): Promise<GuestConnection>;
  readonly links: GuestLinks;
  /** @param options.onDisk also in the files of the system and of Java, which need no variables */
  installTrust(trust: GuestTrust, options: { onDisk: boolean }): Promise<void>;
  /** Responds to FUSE requests from the volume at that path. @throws AppError driver_unsupported */
  exportVolume(path: string, isReadOnly: boolean): Promise<GuestConnection>;
  /**
   * @throws AppError command_not_found, command_not_executable; invalid_request for an unknown user
   *   or folder, and for a command that is too long for Linux
   */
  start(command: GuestCommand): Promise<GuestProcess>;
  /**
   * Continues an attachment at a position of its output, also after the process's end.
   * @returns undefined if the guest has never had the key
   * @throws AppError not_found if it cannot be continued; driver_unsupported if the agent keeps none
   */
  reattach(key: string, position: number): Promise<GuestAttachment | undefined>;
  /** Returns the main command if `start` has set one. */
  mainProcess(): GuestProcess | undefined;
  /** Sends a signal to the main command, which is the template's unless `start` has set one. */
  signalMain(number: number): void;
  /**
   * Kills all processes, after which the guest flushes its disks and powers off.
   * @returns false if the guest has no main process that it would end with
   */
  killMain(): Promise<boolean>;
  /** Lists the processes that `start` has started, also those from before a daemon's restart. */
  processes(): Promise<readonly GuestProcess[]>;
  /** Like `GuestProcess.kill`, also for a process that has ended. Ignores other numbers. */
  killProcess(pid: number): Promise<void>;
  /** Lists every process of the sandbox, without those that only keep it running. */
  listAllProcesses(): Promise<ProcessRow[]>;
  /**
   * Writes a tar archive with the file or folder. Its entries begin with the last part of the path,
   * and have their extended attributes. Folders of the kernel, such as /proc, are empty.
   * @throws AppError file_not_found
   */
  pack(path: string): Promise<AsyncGenerator<Uint8Array, void>>;
  /**
   * Writes a tar archive with several files or folders, whose paths together have at most 16 kB.
   * Its entries have their whole paths, without the first slash.
   */
  packAll(paths: readonly string[]): Promise<AsyncGenerator<Uint8Array, void>>;
  /**
   * Unpacks a tar archive into a folder. Each entry replaces what has its name, a file only when it
   * is whole, and takes over that owner. An existing target folder keeps its owner and mode.
   * @param options.create creates the folder if it does not exist
   * @param options.user owns what is new; root by default
   * @param options.keepOwners all entries belong to the numbers in the archive instead
   * @param options.root `folder` and the targets of links are paths below this folder
   * @throws AppError file_not_found when the folder does not exist; invalid_request; file_failed
   */
  unpack(
    folder: string,
    archive: AsyncIterable<Uint8Array>,
    options?: { create?: boolean; user?: string; keepOwners?: boolean; root?: string },
  ): Promise<void>;
  /** @throws AppError file_not_found */
  stat(path: string): Promise<GuestFile>;
  /**
   * Reads a file.
   * @throws AppError file_not_found, file_failed
   */
  read(path: string): Promise<AsyncGenerator<Uint8Array, void>>;
  /** Reads a file from a position on, and reports its whole size. @throws as `read` */
  open(path: string, options?: { offset?: number }): Promise<GuestContent>;
  /**
   * Writes a file and creates its folders. An existing file changes only when the content has ended
   * without an error, and keeps its owner and its links.
   * @param options.mode permission bits; by default 644 for a new file, and others keep theirs
   * @throws AppError file_failed
   */
  write(
    path: string,
    content: AsyncIterable<Uint8Array>,
    options: { user: string; mode?: number | undefined },
  ): Promise<void>;
}

/** The part of `GuestAccess` that only reads files, which a stopped sandbox allows as well. */
export interface GuestFiles extends Pick<GuestAccess, "stat" | "read" | "pack"> {
  readonly folders: Pick<GuestFolders, "list">;
}
