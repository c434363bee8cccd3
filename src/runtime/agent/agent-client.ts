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
} from "../../domain/index.ts";
import { installTrust } from "./guest-trust.ts";
import { AgentLinks } from "./agent-links.ts";
import { awaitStartup } from "./command-startup.ts";
import { listGuestProcesses } from "./guest-processes.ts";
import { toDeviceLink } from "./mount-plan.ts";
import { acceptPort, connectPort, toConnection } from "./port-connection.ts";
import { fileError } from "./errors.ts";
import { REQUEST } from "./frames.ts";
import { parseAccounts, readAccountFiles, type AccountFiles } from "./guest-accounts.ts";
import { AgentFolders } from "./guest-files.ts";
import { packInGuest, unpackInGuest, writeGuestFile } from "./file-transfers.ts";
import { readEntry } from "./file-work.ts";
import { startCommand } from "./guest-commands.ts";
import { IS_COMMAND, IS_MAIN, type AgentConnection, type Found } from "./agent-connection.ts";
import { measureGuest } from "./guest-use.ts";
import { GuestError, toProcessEnd, type StreamEnd, type GuestStream } from "./guest-stream.ts";
import { killCommand, killLeftovers } from "./process-kill.ts";
import { readNote, type Note } from "./process-note.ts";
import { throughLinks, withLinkTargets } from "./protected-links.ts";
import { SharedOutput } from "./shared-output.ts";
import { attachProcess, openAttachment } from "./attachments.ts";
import { assertAgentCan, killAt } from "../old-guests/index.ts";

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
    if (deadline !== undefined) killAt(deadline, stream, () => this.kill(), connection.clock);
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
    for (const listed of found) {
      if ((listed.flags & IS_COMMAND) !== 0) this.#main.own = listed.stream;
      if ((listed.flags & IS_MAIN) !== 0) {
        this.#main.template = listed.stream;
        continue;
      }
      this.#processes.set(
        listed.stream,
        new AgentProcess(connection, listed.stream, listed.pid, readNote(listed.note)),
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
      // The sandbox ends with this command, whether or not its agent sees to that.
      void process.ended.then((end) => end && this.killMain());
    }
    this.#startTimes.set(process, this.#connection.clock.monotonic());
    return process;
  }

  async reattach(key: string, position: number): Promise<GuestAttachment | undefined> {
    assertAgentCan(this.#connection, "keepAttachments", "continuing a lost connection");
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
    assertAgentCan(this.#connection, "link", "shared volumes");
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
    const running = (await this.processes()).find((guestProcess) => guestProcess.pid === pid);
    await (running?.kill() ?? killLeftovers(this.#connection, pid));
  }

  listAllProcesses(): Promise<ProcessRow[]> {
    return listGuestProcesses(this.#connection);
  }

  async pack(path: string): Promise<AsyncGenerator<Uint8Array, void>> {
    await this.stat(path);
    const clean = posix.normalize(path).replace(/(.)\/$/, "$1");
    return packInGuest(this.#connection, posix.dirname(clean), [posix.basename(clean) || "."]);
  }

  packAll(paths: readonly string[]): Promise<AsyncGenerator<Uint8Array, void>> {
    const names = paths.map((path) => path.slice(1));
    return packInGuest(this.#connection, "/", names);
  }

  async stat(path: string): Promise<GuestFile> {
    const connection = this.#connection;
    const entry = await throughLinks(connection, path, (resolved) =>
      readEntry(connection, resolved),
    );
    const [found = entry] = await withLinkTargets(connection, [entry]);
    return { ...found, name: posix.basename(path), path };
  }

  unpack(...request: Parameters<GuestAccess["unpack"]>): Promise<void> {
    return unpackInGuest(this.#connection, ...request);
  }

  async read(path: string): Promise<AsyncGenerator<Uint8Array, void>> {
    return (await this.open(path)).bytes;
  }

  async open(path: string, { offset = 0 } = {}): Promise<GuestContent> {
    const { stream, facts } = await this.#openFile(path, offset);
    const number = (at: number) => (facts.length >= at + 8 ? Number(facts.readBigUInt64LE(at)) : 0);
    return { sizeBytes: number(0), modifiedMs: number(8) * 1_000, bytes: outputOf(stream, path) };
  }

  write(...request: Parameters<GuestAccess["write"]>): Promise<void> {
    return writeGuestFile(this.#connection, ...request);
  }

  #openFile(path: string, offset: number): Promise<{ stream: GuestStream; facts: Buffer }> {
    return throughLinks(this.#connection, path, async (resolved) => {
      const stream = this.#connection.open(REQUEST.open, 0, 0, 0, 0, BigInt(offset), resolved);
      try {
        return { stream, facts: await stream.started };
      } catch (error) {
        throw error instanceof GuestError ? fileError(path, error.errno) : error;
      }
    });
  }
}

function outputOf(stream: GuestStream, path: string) {
  const bytes = readOutput(stream, path);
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
  try {
    let next = await output.next();
    for (; next.done !== true; next = await output.next()) yield next.value.bytes;
    if (next.value.error !== 0) throw fileError(path, next.value.error);
  } finally {
    // The reader may leave before the end.
    stream.drop();
  }
}
