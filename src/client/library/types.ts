/** The options and results of the library. Fields of the API keep their names. */
import type { QueryOf, ResponseOf } from "../api/route-types.ts";
import type * as Api from "../api/schema.ts";

/** Each option has the default of the command line. */
export interface ClientOptions {
  /** Default: TEMPLATECENTER_SERVER, or else the socket of this machine's daemon. */
  readonly server?: string | undefined;
  /** Default: TEMPLATECENTER_TOKEN. */
  readonly token?: string | undefined;
  /** The data folder of this machine's daemon. */
  readonly dataDir?: string | undefined;
}

export interface Abortable {
  readonly signal?: AbortSignal | undefined;
}

/** A string is a script for `sh -c`; an array is a program and its arguments. */
export type Command = string | readonly string[];

export interface OptionAliases {
  /** Another name of `working_dir`. */
  readonly cwd?: string | undefined;
  /** `timeout_s` in milliseconds; 0 means no limit. */
  readonly timeoutMs?: number | undefined;
}

export interface RunOptions
  extends
    Abortable,
    OptionAliases,
    Omit<Api.RunSandboxRequest, "template_id" | "main" | "purpose">,
    Pick<Api.StartProcessRequest, "user" | "working_dir">,
    Pick<
      Api.ImageTemplateRequest,
      "pull" | "writable_layer_size" | "registry_username" | "registry_password"
    > {
  /** Replaces the image's command. The sandbox stops when its command ends. */
  readonly command?: Command | undefined;
  /** Replaces the image's entrypoint. */
  readonly entrypoint?: readonly string[] | undefined;
  /** Runs no command, so that the sandbox waits for `exec`. */
  readonly idle?: boolean | undefined;
}

/** What a file or a command's input can be made of. The object type stands for a `Blob`. */
export type Content =
  | string
  | Uint8Array
  | ArrayBuffer
  | ArrayBufferView
  | { readonly size: number; stream(): unknown }
  | AsyncIterable<Uint8Array | string>;

export type OutputSource = "stdout" | "stderr";

export interface TerminalSize {
  readonly columns: number;
  readonly rows: number;
}

/** The command waits for a promise that a listener returns. A listener's error kills the command. */
export interface OutputOptions {
  /** Gets the output as it arrives, in whole characters. The result has the output too. */
  readonly onText?: ((text: string, source: OutputSource) => unknown) | undefined;
  /** Gets the bytes as they arrive, instead of the result. */
  readonly onStdout?: ((bytes: Uint8Array) => unknown) | undefined;
  readonly onStderr?: ((bytes: Uint8Array) => unknown) | undefined;
  /**
   * More output for the result makes `exec` kill the command and fail. `spawn` and `attach` keep
   * this much of the end of each stream. Default: 64 MiB.
   */
  readonly maxOutputBytes?: number | undefined;
}

export interface AttachOptions extends OutputOptions {
  /** Kills the command and everything that it has started. */
  readonly signal?: AbortSignal | undefined;
}

export interface ExecOptions
  extends
    AttachOptions,
    OptionAliases,
    Pick<Api.StartProcessRequest, "env" | "user" | "working_dir" | "timeout_s"> {
  readonly input?: Content | undefined;
  /** Runs the command in a terminal, which has only `stdout`. `true` means 80 by 24. */
  readonly terminal?: boolean | TerminalSize | undefined;
}

export interface SpawnOptions extends ExecOptions {
  /** Keeps the input open for `write`. Default: only with a terminal. */
  readonly stdin?: boolean | undefined;
}

export interface ExecResult {
  /** 128 plus the signal's number for a command that was killed. */
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
  /** Present if its timeout has killed the command. */
  readonly timedOut?: true;
  /** Present if `spawn` or `attach` has dropped the beginning of the output. */
  readonly truncated?: true;
}

/** A command in the background. It keeps the program alive until it ends or is disconnected. */
export interface Process {
  readonly pid: number;
  /** The output so far. */
  readonly stdout: string;
  readonly stderr: string;
  /** Resolves with any exit code. */
  wait(): Promise<ExecResult>;
  /** Resolves when there is capacity for more input. */
  write(input: Content): Promise<void>;
  endInput(): Promise<void>;
  /** Sends a signal such as `SIGINT` to the command's process group. */
  signal(signal: string | number): Promise<void>;
  resize(size: TerminalSize): Promise<void>;
  /** Ends the command and everything that it has started. */
  kill(): Promise<void>;
  /** Leaves the command running, for a later `attach`. */
  disconnect(): Promise<void>;
}

export interface OwnerOptions extends Abortable {
  /** Owns the new files and folders. Default: root. */
  readonly user?: string | undefined;
}

export interface CopyOptions extends Abortable {
  /** Gets paths relative to the folder. False leaves out a file, or a folder with its content. */
  readonly filter?: ((path: string) => boolean) | undefined;
}

export interface UploadOptions extends CopyOptions, OwnerOptions {}

export interface DownloadOptions extends CopyOptions {
  /** A larger download fails. Each file counts as at least 4 KiB. Default: 4 GiB. */
  readonly maxBytes?: number | undefined;
}

export interface CopyResult {
  /** Special files, and in a download the links that may lead out of the folder. */
  readonly skipped: string[];
}

export interface WatchOptions extends Abortable {
  readonly recursive?: boolean | undefined;
}

/** Ends when the folder is removed. Leaving the loop closes the watch too. */
export interface Watch extends AsyncIterable<Api.FileChange> {
  close(): void;
}

export type WriteOptions = Abortable & Omit<QueryOf<"PUT /v1/sandboxes/{id}/files">, "path">;

/** Relative paths begin at the working folder of commands, and `~` is the home of their user. */
export interface Files {
  read(path: string, options?: Abortable): Promise<Uint8Array>;
  readText(path: string, options?: Abortable): Promise<string>;
  /** With `archive`, reads a file or folder as a tar archive. */
  readStream(
    path: string,
    options?: Abortable & { readonly archive?: boolean },
  ): AsyncIterable<Uint8Array>;
  write(path: string, content: Content, options?: WriteOptions): Promise<void>;
  info(path: string): Promise<Api.SandboxFile>;
  list(path: string): Promise<Api.SandboxFile[]>;
  /** Deletes a file, or a folder with its content. */
  delete(path: string): Promise<void>;
  exists(path: string): Promise<boolean>;
  /** Also creates the parents. An existing folder is no error. */
  mkdir(path: string, options?: OwnerOptions): Promise<void>;
  /** Creates the folders of `to`, and replaces a file there. */
  rename(from: string, to: string, options?: OwnerOptions): Promise<void>;
  /** Copies a file or folder of this machine to exactly `path`. Folders are merged. */
  upload(local: string, path: string, options?: UploadOptions): Promise<CopyResult>;
  /** Copies a file or folder to exactly `local`, and writes nothing outside it. */
  download(path: string, local: string, options?: DownloadOptions): Promise<CopyResult>;
  /** Resolves when the folder is watched. */
  watch(path: string, options?: WatchOptions): Promise<Watch>;
}

export interface ForwardOptions {
  /** Default: a free port. */
  readonly localPort?: number | undefined;
}

/** A listener on this machine's loopback. It keeps the program alive until it is closed. */
export interface ForwardedPort {
  readonly host: string;
  readonly port: number;
  /** `http://HOST:PORT` */
  readonly url: string;
  /** Also ends its connections. The sandbox's `delete` calls this. */
  close(): void;
}

export type TimeoutOptions = Omit<Api.SandboxTimeoutRequest, "timeout_s"> &
  (Pick<Api.SandboxTimeoutRequest, "timeout_s"> | { readonly timeoutMs: number });

/** `client.run` takes its id. */
export interface Snapshot {
  readonly id: string;
  info(): Promise<Api.Snapshot>;
  /** Fails while sandboxes use the snapshot. */
  delete(): Promise<void>;
}

/** `client.run` takes its id. */
export interface Template {
  readonly id: string;
  info(): Promise<ResponseOf<"GET /v1/templates/{id}">>;
  /** Points a tag to the template. With `expected_template_id`, only if the tag points there now. */
  promote(tag: string, options?: Omit<Api.PromoteTagRequest, "template_id">): Promise<Api.Tag>;
  /** Fails while sandboxes use the template, and without `force` while tags point to it. */
  delete(options?: { readonly force?: boolean | undefined }): Promise<void>;
}

export interface CommitOptions extends Omit<
  Api.CommitTemplateRequest,
  "sandbox_id" | "display_name" | "wait"
> {
  readonly name?: string | undefined;
}

export interface BuildOptions
  extends
    Abortable,
    Omit<
      Api.BuildTemplateRequest,
      "display_name" | "stages" | "variants" | "image_digests" | "image_changes"
    > {
  readonly name?: string | undefined;
  /** The Dockerfile's path, from the folder. */
  readonly file?: string | undefined;
  /** The Dockerfile's text, instead of a file. */
  readonly dockerfile?: string | undefined;
  readonly target?: string | undefined;
  readonly buildArgs?: Readonly<Record<string, string>> | undefined;
  /** The stored secrets that steps may use, each as `NAME` or `NAME=VARIABLE`. */
  readonly secrets?: readonly string[] | undefined;
  /** Its sandboxes do not run the image's command. */
  readonly idle?: boolean | undefined;
  /** Gets each line of the progress and of the steps' output. */
  readonly onLog?: ((line: string) => void) | undefined;
}

/** Each rule is an object of the API, or a text such as `deny POST api.example.com/v1/*`. */
export type Rules<List extends readonly unknown[] | undefined> = readonly (
  NonNullable<List>[number] | string
)[];

export interface EgressChange extends Omit<Api.EgressChange, "add_rules"> {
  readonly add_rules?: Rules<Api.EgressChange["add_rules"]> | undefined;
}

export interface Sandbox {
  readonly id: string;
  readonly files: Files;
  info(): Promise<Api.Sandbox>;
  /** Resolves with any exit code, and rejects if the command cannot be run. */
  exec(command: Command, options?: ExecOptions): Promise<ExecResult>;
  /** Resolves as soon as the command runs. */
  spawn(command: Command, options?: SpawnOptions): Promise<Process>;
  /** Follows a running command from now on, also the command of another program. */
  attach(pid: number, options?: AttachOptions): Promise<Process>;
  /** Lists the running commands that clients have started. */
  listProcesses(): Promise<Api.Process[]>;
  /** Gives a TCP port of the sandbox an address on this machine. */
  forwardPort(port: number, options?: ForwardOptions): Promise<ForwardedPort>;
  /** Sets the time from now after which the sandbox ends. */
  setTimeout(options: TimeoutOptions): Promise<Api.Sandbox>;
  /** Saves the memory and the disk, while the sandbox continues. */
  snapshot(options?: Api.CreateSnapshotRequest): Promise<Snapshot>;
  /**
   * Makes a template from the sandbox, which continues. Resolves when the template is ready. The
   * template keeps the values of the sandbox's `env`.
   */
  commit(options?: CommitOptions): Promise<Template>;
  /** Returns the sandbox to one of its own snapshots. */
  rollback(snapshot: string | Pick<Snapshot, "id">): Promise<void>;
  /** Returns what the main command has written. If its beginning is gone, the first line says so. */
  logs(): Promise<string>;
  /** Waits until the sandbox has stopped or is deleted, and returns its exit code. */
  wait(options?: Abortable): Promise<number>;
  pause(options?: Api.PauseSandboxRequest): Promise<Api.Sandbox>;
  resume(options?: Api.ResumeSandboxRequest): Promise<Api.Sandbox>;
  stop(options?: Api.StopSandboxRequest): Promise<Api.Sandbox>;
  start(options?: Api.StartSandboxRequest): Promise<Api.Sandbox>;
  /** Starts copies with the sandbox's memory and disk. If a copy fails, the others are deleted. */
  fork(options?: Api.ForkSandboxRequest): Promise<[Sandbox, ...Sandbox[]]>;
  /** Adds or removes single HTTP rules or the proxy, and keeps the rest. */
  changeEgress(change: EgressChange): Promise<Api.ChangedEgress>;
  /** Says whether the request would pass, and which rule decides. Nothing is sent. */
  checkRequest(method: string, url: string): Promise<Api.RequestCheck>;
  /** A sandbox that is gone already is no error. */
  delete(): Promise<void>;
}

/** A private network between sandboxes. */
export interface Network {
  readonly name: string;
  info(): Promise<Api.Network>;
  connect(sandbox: Pick<Sandbox, "id">, options?: Api.JoinNetworkRequest): Promise<Api.Network>;
  disconnect(sandbox: Pick<Sandbox, "id">): Promise<void>;
  /** Pauses the network's sandboxes together. */
  pause(): Promise<void>;
  resume(): Promise<void>;
  /** Copies the network, and the networks connected to it, with their running sandboxes. */
  fork(options?: Api.ForkNetworkRequest): Promise<Network[]>;
  /** Fails while the network has sandboxes. */
  delete(): Promise<void>;
}

export interface SecretOptions extends Omit<Api.CreateSecretRequest, "name" | "rules"> {
  /** Decide about each request that would get the value, in every sandbox and build. */
  readonly rules?: Rules<Api.CreateSecretRequest["rules"]> | undefined;
}

/** A key that sandboxes use without seeing it. */
export interface Secret {
  readonly name: string;
  info(): Promise<Api.Secret>;
  /** Keeps what is left out. New hosts need the value. */
  update(
    options: Partial<SecretOptions> & Pick<Api.UpdateSecretRequest, "replace_rules">,
  ): Promise<Api.Secret>;
  /** Lists the sandboxes of all nodes that use it. */
  listSandboxes(): Promise<Api.SecretUsers>;
  delete(): Promise<void>;
}
