/** The options and results of the library. Fields of the API keep their names. */
import type { QueryOf } from "../api/route-types.ts";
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

export interface RunOptions
  extends
    Abortable,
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

export interface ExecOptions extends Pick<Api.StartProcessRequest, "env" | "user" | "working_dir"> {
  readonly input?: string | Uint8Array | undefined;
  /** Kills the command. */
  readonly signal?: AbortSignal | undefined;
  /** Gets the output as it arrives, instead of the result. A returned promise is awaited. */
  readonly onStdout?: ((bytes: Uint8Array) => unknown) | undefined;
  readonly onStderr?: ((bytes: Uint8Array) => unknown) | undefined;
  /** More output for the result kills the command, and fails the call. Default: 64 MiB. */
  readonly maxOutputBytes?: number | undefined;
}

export interface ExecResult {
  /** 128 plus the signal's number for a command that was killed. */
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}

export type WriteOptions = Abortable & Omit<QueryOf<"PUT /v1/sandboxes/{id}/files">, "path">;

/** Paths are absolute. */
export interface Files {
  read(path: string, options?: Abortable): Promise<Uint8Array>;
  readText(path: string, options?: Abortable): Promise<string>;
  /** With `archive`, reads a file or folder as a tar archive. */
  readStream(
    path: string,
    options?: Abortable & { readonly archive?: boolean },
  ): AsyncIterable<Uint8Array>;
  write(
    path: string,
    content: string | Uint8Array | AsyncIterable<Uint8Array>,
    options?: WriteOptions,
  ): Promise<void>;
  info(path: string): Promise<Api.SandboxFile>;
  list(path: string): Promise<Api.SandboxFile[]>;
  /** Deletes a file, or a folder with its content. */
  delete(path: string): Promise<void>;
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
  /** Returns the end of what the main command has written. */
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
  update(options: Partial<SecretOptions>): Promise<Api.Secret>;
  /** Lists the sandboxes of all nodes that use it. */
  listSandboxes(): Promise<Api.SecretUsers>;
  delete(): Promise<void>;
}
