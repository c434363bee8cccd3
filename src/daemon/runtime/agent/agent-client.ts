/** Processes and files of a sandbox, through the connection to its agent. */
import { constants } from "node:os";
import { posix } from "node:path";
import {
  AppError,
  type GuestAccess,
  type GuestAccounts,
  type GuestCommand,
  type GuestConnection,
  type GuestContent,
  type GuestFile,
  type GuestProcess,
  type GuestTrust,
  type GuestUse,
  type OutputReader,
  type PortOptions,
  type ProcessEnd,
  type ProcessRow,
  type TerminalSize,
  isAppError,
  type GuestAttachment,
} from "../../../domain/index.ts";
import { joinChunks } from "../../../formats/join-chunks.ts";
import { installTrust } from "./guest-trust.ts";
import { AgentLinks, LINKS_PROTOCOL } from "./agent-links.ts";
import { assertProtocol } from "./guest-options.ts";
import { awaitStartup } from "./command-startup.ts";
import { listGuestProcesses } from "./guest-processes.ts";
import { toDeviceLink } from "./mount-plan.ts";
import { acceptPort, connectPort, toConnection } from "./port-connection.ts";
import { fileError } from "./errors.ts";
import { REQUEST, type Part } from "./frames.ts";
import { parseAccounts, readAccountFiles, type AccountFiles } from "./guest-accounts.ts";
import { AgentFolders } from "./guest-files.ts";
import { OPEN, readEntry, workOn } from "./file-work.ts";
import { makeFolder, startCommand, resolveUser } from "./guest-commands.ts";
import { IS_COMMAND, IS_MAIN, type AgentConnection, type Found } from "./agent-connection.ts";
import { measureGuest } from "./guest-use.ts";
import { GuestError, toProcessEnd, type StreamEnd, type GuestStream } from "./guest-stream.ts";
import { killAt, killCommand, killLeftovers } from "./process-kill.ts";
import { readNote, type Note } from "./process-note.ts";
import { resolvePath, throughLinks, withLinkTargets } from "./protected-links.ts";
import { SharedOutput } from "./shared-output.ts";
import { ATTACHMENTS_PROTOCOL, attachProcess, openAttachment } from "./attachments.ts";

const { ENOTDIR, EPERM } = constants.errno;
const FILE_MODE = 0o644;
const ROOT = { name: "root", uid: 0, gid: 0, groups: [], home: "/" };
/** Kept for the message when an archive cannot be unpacked. */
const ERROR_BYTES = 2_000;
/** tar writes each header and each small file separately. */
const ARCHIVE_CHUNK_BYTES = 65_536;
/** A running command of this age may be a server that does not listen yet. */
const MAX_SERVER_START_MS = 10_000;
/** Common HTTP clients give up after 5 s, and those that poll must get a response. */
const MAX_PORT_WAIT_MS = 3_000;
const PORT_RETRY_MS = 100;

/**
 * A connection outlasts any number of sleeps, and each reader would add to the stream's credit. The
 * key is the stream, because the guest of a base snapshot gets its command after the handshake.
 */
const mainExits = new WeakMap<GuestStream, Promise<{ end: StreamEnd }>>();

/**
 * Resolves when the sandbox's command has ended. Undefined when the connection is lost before that,
 * or when the command was not running any more.
 */
export async function awaitMainExit(connection: AgentConnection): Promise<StreamEnd | undefined> {
  try {
    const main = (await connection.ready).find(({ flags }) => (flags & IS_MAIN) !== 0);
    if (main === undefined) return undefined;
    const exit = mainExits.get(main.stream) ?? main.stream.collect();
    mainExits.set(main.stream, exit);
    return (await exit).end;
  } catch {
    return undefined;
  }
}

class AgentProcess implements GuestProcess {
  readonly pid: number;
  readonly command: readonly string[];
  readonly note: unknown;
  readonly ended: Promise<ProcessEnd | undefined>;
  readonly #connection: AgentConnection;
  readonly #stream: GuestStream;
  readonly #output: SharedOutput;

  constructor(
    connection: AgentConnection,
    stream: GuestStream,
    pid: number,
    { command, note, deadline }: Note,
  ) {
    this.#connection = connection;
    this.#stream = stream;
    this.#output = new SharedOutput(stream);
    this.pid = pid;
    this.command = command;
    this.note = note;
    this.ended = stream.over.then((end) => end && toProcessEnd(end));
    if (deadline !== undefined) killAt(connection, { stream, pid }, deadline);
  }

  get isOver(): boolean {
    return this.#stream.isOver;
  }

  output({ untilPause = false } = {}): OutputReader {
    return this.#output.read(untilPause);
  }

  attach(key: string): Promise<GuestAttachment> {
    return attachProcess(this.#connection, this, { key, processStream: this.#stream.id });
  }

  write(input: Uint8Array): Promise<boolean> {
    return this.#stream.write(input);
  }

  endInput(): void {
    this.#stream.endInput();
  }

  signal(number: number, { group = false } = {}): void {
    this.#stream.control(REQUEST.signal, number, group ? 1 : 0);
  }

  kill(): Promise<void> {
    return killCommand(this.#connection, { stream: this.#stream, pid: this.pid });
  }

  resize({ columns, rows }: TerminalSize): void {
    this.#stream.control(REQUEST.resize, columns, rows);
  }
}

export class AgentClient implements GuestAccess {
  readonly #connection: AgentConnection;
  readonly #processes = new Map<GuestStream, AgentProcess>();
  /** Monotonic times at which this client has started processes. */
  readonly #startTimes = new WeakMap<AgentProcess, number>();
  /** The template's command, and the command that has taken its part. */
  readonly #main: { template?: GuestStream; own?: GuestStream } = {};
  readonly folders: AgentFolders;
  readonly links: AgentLinks;

  private constructor(connection: AgentConnection, found: readonly Found[]) {
    this.#connection = connection;
    this.folders = new AgentFolders(connection);
    this.links = new AgentLinks(connection);
    for (const one of found) {
      if ((one.flags & IS_COMMAND) !== 0) this.#main.own = one.stream;
      if ((one.flags & IS_MAIN) !== 0) {
        this.#main.template = one.stream;
        continue;
      }
      this.#processes.set(
        one.stream,
        new AgentProcess(connection, one.stream, one.pid, readNote(one.note)),
      );
    }
  }

  /** Resolves when the guest's agent has responded. */
  static async of(connection: AgentConnection): Promise<AgentClient> {
    return new AgentClient(connection, await connection.ready);
  }

  measure(): Promise<GuestUse> {
    return this.#connection.probe(() => measureGuest(this.#connection));
  }

  async start(command: GuestCommand): Promise<GuestProcess> {
    if (command.argv.length === 0) throw new AppError("invalid_request", "there is no command");
    if (command.container !== undefined) await awaitStartup(this.#connection);
    const { stream, pid, deadline } = await startCommand(this.#connection, command);
    const process = new AgentProcess(this.#connection, stream, pid, {
      deadline,
      command: command.argv,
      note: command.notes?.[0],
    });
    this.#processes.set(stream, process);
    if (command.isMain === true) {
      this.#main.own = stream;
      // The agents of earlier releases do not end the sandbox themselves.
      void process.ended.then((end) => end && this.killMain());
    }
    this.#startTimes.set(process, this.#connection.clock.monotonic());
    return process;
  }

  async reattach(key: string, position: number): Promise<GuestAttachment | undefined> {
    assertProtocol(this.#connection, ATTACHMENTS_PROTOCOL, "continuing a lost connection");
    return openAttachment(this.#connection, { key, position, processStream: 0 });
  }

  mainProcess(): GuestProcess | undefined {
    return this.#main.own && this.#processes.get(this.#main.own);
  }

  signalMain(number: number): void {
    const { own, template } = this.#main;
    (own?.isOver === false ? own : template)?.control(REQUEST.signal, number, 0);
  }

  async killMain(): Promise<boolean> {
    const { template } = this.#main;
    template?.control(REQUEST.signal, constants.signals.SIGKILL, 0);
    return template !== undefined;
  }

  get protocol(): number {
    return this.#connection.protocol;
  }

  readAccountFiles(): Promise<AccountFiles> {
    return readAccountFiles(this.#connection);
  }

  async accounts(): Promise<GuestAccounts> {
    return parseAccounts(await this.readAccountFiles());
  }

  async connect(port: number, options?: PortOptions): Promise<GuestConnection> {
    const { clock } = this.#connection;
    const begin = clock.monotonic();
    const isStarting = (process: AgentProcess) => {
      const startedAt = this.#startTimes.get(process) ?? -Infinity;
      const isRecent = startedAt <= begin && clock.monotonic() - startedAt < MAX_SERVER_START_MS;
      return isRecent && !process.isOver;
    };
    for (;;) {
      const isLate = clock.monotonic() - begin >= MAX_PORT_WAIT_MS;
      const mayOpen = !isLate && [...this.#processes.values()].some(isStarting);
      try {
        return await connectPort(this.#connection, port, options);
      } catch (error) {
        if (!mayOpen || !isAppError(error, "port_closed")) throw error;
      }
      await clock.sleep(PORT_RETRY_MS);
    }
  }

  installTrust(trust: GuestTrust, options: { onDisk: boolean }): Promise<void> {
    return installTrust(this.#connection, trust, options);
  }

  async exportVolume(path: string, isReadOnly: boolean): Promise<GuestConnection> {
    assertProtocol(this.#connection, LINKS_PROTOCOL, "shared volumes");
    const stream = this.#connection.open(
      REQUEST.export,
      path,
      Number(isReadOnly),
      toDeviceLink(path),
    );
    await stream.started.catch((error: unknown) => {
      throw error instanceof GuestError ? fileError(path, error.errno) : error;
    });
    return toConnection(stream);
  }

  accept(port: number): Promise<GuestConnection> {
    return acceptPort(this.#connection, port);
  }

  processes(): Promise<readonly GuestProcess[]> {
    for (const [stream, process] of this.#processes) {
      if (process.isOver) this.#processes.delete(stream);
    }
    return Promise.resolve([...this.#processes.values()]);
  }

  async killProcess(pid: number): Promise<void> {
    const running = (await this.processes()).find((one) => one.pid === pid);
    await (running?.kill() ?? killLeftovers(this.#connection, pid));
  }

  listAllProcesses(): Promise<ProcessRow[]> {
    return listGuestProcesses(this.#connection);
  }

  async pack(path: string): Promise<AsyncGenerator<Uint8Array, void>> {
    await this.stat(path);
    const clean = posix.normalize(path).replace(/(.)\/$/, "$1");
    const name = posix.basename(clean) || ".";
    // Files of the kernel have no true size, and some never end.
    const excluded =
      clean === "/" ? ["proc", "sys", "dev"].map((one) => `--exclude=./${one}/*`) : [];
    const argv = [
      "tar",
      "-c",
      "-f",
      "-",
      ...excluded,
      "-C",
      inFolder(posix.dirname(clean)),
      "--",
      name,
    ];
    const stream = await this.#tool(argv);
    return archiveOf(stream, path);
  }

  async packAll(paths: readonly string[]): Promise<AsyncGenerator<Uint8Array, void>> {
    const names = paths.map((path) => path.slice(1));
    const stream = await this.#tool(["tar", "-c", "-f", "-", "-C", "/", "--", ...names]);
    return archiveOf(stream, paths.length === 1 ? paths.join() : `${paths.length} paths`);
  }

  async stat(path: string): Promise<GuestFile> {
    const connection = this.#connection;
    const entry = await throughLinks(connection, path, (resolved) =>
      readEntry(connection, resolved),
    );
    const [found = entry] = await withLinkTargets(connection, [entry]);
    return { ...found, name: posix.basename(path), path };
  }

  async unpack(
    folder: string,
    archive: AsyncIterable<Uint8Array>,
    { create = false, keepOwners = false } = {},
  ): Promise<void> {
    if (create) await makeFolder(this.#connection, folder);
    else if ((await this.stat(folder)).type !== "folder") throw fileError(folder, ENOTDIR);
    const stream = await this.#tool(
      ["tar", "-x", ...(keepOwners ? [] : ["-o"]), "-f", "-", "-C", inFolder(folder)],
      true,
    );
    const { end, said: output } = await stream.feed(archive, readResult(stream));
    if (end.code !== 0) {
      throw new AppError("file_failed", `the archive was not unpacked in ${folder}: ${output}`);
    }
  }

  async read(path: string): Promise<AsyncGenerator<Uint8Array, void>> {
    return (await this.open(path)).bytes;
  }

  async open(path: string, { offset = 0 } = {}): Promise<GuestContent> {
    const { stream, facts } = await this.#openFile(path, [0, 0, 0, 0, BigInt(offset)]);
    const number = (at: number) => (facts.length >= at + 8 ? Number(facts.readBigUInt64LE(at)) : 0);
    return { sizeBytes: number(0), modifiedMs: number(8) * 1_000, bytes: outputOf(stream, path) };
  }

  async write(
    path: string,
    content: AsyncIterable<Uint8Array>,
    { user, mode }: { user: string; mode?: number | undefined },
  ): Promise<void> {
    const owner = await resolveUser(this.#connection, user);
    const how = [OPEN.forWriting, mode ?? FILE_MODE, owner.uid, owner.gid, 0n];
    const { stream } = await this.#openFile(path, how).catch(async (error: unknown) => {
      if (!isAppError(error, "file_not_found")) throw error;
      await makeFolder(this.#connection, posix.dirname(path), owner);
      return this.#openFile(path, how);
    });
    try {
      // Before the content, which may be a secret.
      if (mode !== undefined) await this.#setMode(path, mode);
    } catch (error) {
      stream.drop();
      throw error;
    }
    const { error } = (await stream.feed(content, stream.collect())).end;
    if (error !== 0) throw fileError(path, error);
  }

  /** @param how flags, mode, uid, gid and offset */
  #openFile(path: string, how: readonly Part[]): Promise<{ stream: GuestStream; facts: Buffer }> {
    return throughLinks(this.#connection, path, async (resolved) => {
      const stream = this.#connection.open(REQUEST.open, ...how, resolved);
      try {
        return { stream, facts: await stream.started };
      } catch (error) {
        throw error instanceof GuestError ? fileError(path, error.errno) : error;
      }
    });
  }

  /** Leaves devices alone, and the files of /proc, whose modes are fixed. */
  async #setMode(path: string, mode: number): Promise<void> {
    const found = await this.stat(path);
    if (found.type !== "file" || (found.targetMode ?? found.mode) === mode) return;
    const file = found.target === undefined ? path : await resolvePath(this.#connection, path);
    const { error } = await workOn(this.#connection, "c", file, { number: mode });
    if (error !== 0 && error !== EPERM) throw fileError(path, error);
  }

  /** Runs a part of busybox, which needs nothing of the image. */
  async #tool(argv: readonly string[], hasInput = false): Promise<GuestStream> {
    const command = { argv, env: [], user: "", account: ROOT, workingDir: "/", hasInput };
    return (await startCommand(this.#connection, command, { tool: true })).stream;
  }
}

/** The kernel protects a user's link in /tmp only where it is the last part of a path. */
const inFolder = (folder: string): string => `${folder}/.`;

/** Collects the end of what a tool reports. */
async function readResult(stream: GuestStream): Promise<{ end: StreamEnd; said: string }> {
  let detail = "";
  const output = stream.output();
  for (;;) {
    const next = await output.next();
    if (next.done === true) return { end: next.value, said: detail.trim() };
    detail = (detail + next.value.bytes.toString()).slice(-ERROR_BYTES);
  }
}

const outputOf = (stream: GuestStream, path: string) => withDrop(stream, readOutput(stream, path));

const archiveOf = (stream: GuestStream, path: string) =>
  withDrop(stream, joinChunks(readOutput(stream, path), ARCHIVE_CHUNK_BYTES));

function withDrop(stream: GuestStream, bytes: AsyncGenerator<Uint8Array, void>) {
  const end = bytes.return.bind(bytes);
  // A generator that has not begun, or that waits, would leave the stream open.
  bytes.return = (value) => {
    stream.drop();
    return end(value);
  };
  return bytes;
}

async function* readOutput(stream: GuestStream, path: string): AsyncGenerator<Uint8Array, void> {
  const output = stream.output();
  let detail = "";
  try {
    for (;;) {
      const next = await output.next();
      if (next.done === true) {
        const { error, code } = next.value;
        if (error !== 0) throw fileError(path, error);
        if (code !== 0) throw new AppError("file_failed", `${path} was not read whole: ${detail}`);
        return;
      }
      if (next.value.from === "output") yield next.value.bytes;
      else detail = (detail + next.value.bytes.toString()).slice(-ERROR_BYTES);
    }
  } finally {
    // The reader may leave before the end.
    stream.drop();
  }
}
