/** Serves a guest's processes, files and connections to the main thread. */
import type { Writable } from "node:stream";
import { finished } from "node:stream/promises";
import type {
  Clock,
  GuestCommand,
  GuestConnection,
  GuestFolders,
  GuestProcess,
  OutputReader,
  PortOptions,
} from "../../../domain/index.ts";
import { writeProcessEvents, type EventOptions } from "../../../formats/envd/process-events.ts";
import { readBatches } from "../../../system/threads/byte-batches.ts";
import {
  BorrowedConnection,
  type LentConnection,
} from "../../../system/threads/lent-connection.ts";
import { expose, type Remote } from "../../../system/threads/remote.ts";
import type { AgentClient } from "../../agent/agent-client.ts";
import { ServedLinks } from "./served-links.ts";
import { sendAttachment } from "./sent-attachment.ts";

/** The main thread chooses the ids of readers, so that a reader exists before the next output. */
export class ServedProcess {
  readonly process: GuestProcess;
  readonly #readers = new Map<number, OutputReader>();
  /** The clients' connections of some readers. */
  readonly #bodies = new Map<number, Writable>();
  readonly #clock: Clock;

  constructor(process: GuestProcess, clock: Clock) {
    this.process = process;
    this.#clock = clock;
  }

  awaitEnd = (): GuestProcess["ended"] => this.process.ended;

  attach = async (key: string) => sendAttachment(await this.process.attach(key), this.#clock);

  addReader(id: number, untilPause: boolean): void {
    this.#readers.set(id, this.process.output({ untilPause }));
  }

  async read(id: number): ReturnType<OutputReader["next"]> {
    return this.#getReader(id).next();
  }

  async writeEvents(id: number, connection: LentConnection, options: EventOptions): Promise<void> {
    const [reader, body] = [this.#getReader(id), new BorrowedConnection(connection)];
    this.#bodies.set(id, body);
    void writeProcessEvents(body, reader, { ...options, clock: this.#clock });
    await finished(body).finally(() => {
      // In envd's formats, the main thread reads the end itself.
      if (options.format === "lines") this.removeReader(id);
    });
  }

  removeReader(id: number): void {
    this.#bodies.get(id)?.destroy();
    this.#bodies.delete(id);
    this.#readers.get(id)?.leave();
    this.#readers.delete(id);
  }

  #getReader(id: number): OutputReader {
    const reader = this.#readers.get(id);
    if (reader === undefined) throw new Error("the reader has left");
    return reader;
  }
}

export interface SentProcess extends Pick<GuestProcess, "pid" | "command" | "note"> {
  readonly remote: Remote<ServedProcess>;
}

export interface SentConnection {
  readonly output: AsyncGenerator<Uint8Array, void>;
  readonly remote: Remote<Omit<GuestConnection, "output">>;
}

/** Lets go of the connection when it is closed, because it may have a MiB of unread output. */
function sendConnection(opened: GuestConnection): SentConnection {
  let connection: GuestConnection | undefined = opened;
  const output = opened.output();
  const remote = expose({
    write: async (bytes: Uint8Array) => connection?.write(bytes) ?? false,
    endInput: () => connection?.endInput(),
    close() {
      connection?.close();
      connection = undefined;
      void output.return();
    },
  });
  return { output, remote };
}

type Batches = AsyncIterable<readonly Uint8Array[]>;

/** The main thread calls `client` itself where arguments and results can be sent as they are. */
export class ServedGuest {
  readonly client: AgentClient;
  readonly links: ServedLinks;
  readonly #clock: Clock;
  readonly #processes = new WeakMap<GuestProcess, ServedProcess>();

  constructor(client: AgentClient, clock: Clock) {
    this.client = client;
    this.#clock = clock;
    this.links = new ServedLinks(client.links, clock);
  }

  describe() {
    return {
      remote: expose<ServedGuest>(this),
      protocol: this.client.protocol,
      main: this.#sendMain(),
    };
  }

  async start(command: GuestCommand): Promise<SentProcess> {
    return this.#send(await this.client.start(command));
  }

  async reattach(key: string, position: number) {
    const attachment = await this.client.reattach(key, position);
    return attachment && sendAttachment(attachment, this.#clock);
  }

  async listProcesses() {
    const all = (await this.client.processes()).map((process) => this.#send(process));
    return { all, main: this.#sendMain() };
  }

  async connect(port: number, options?: PortOptions): Promise<SentConnection> {
    return sendConnection(await this.client.connect(port, options));
  }

  async accept(port: number): Promise<SentConnection> {
    return sendConnection(await this.client.accept(port));
  }

  async exportVolume(path: string, isReadOnly: boolean): Promise<SentConnection> {
    return sendConnection(await this.client.exportVolume(path, isReadOnly));
  }

  write(path: string, content: Batches, options: Parameters<AgentClient["write"]>[2]) {
    return this.client.write(path, readBatches(content), options);
  }

  unpack(folder: string, archive: Batches, options: Parameters<AgentClient["unpack"]>[2]) {
    return this.client.unpack(folder, readBatches(archive), options);
  }

  async watch(...request: Parameters<GuestFolders["watch"]>) {
    const watch = await this.client.folders.watch(...request);
    return { changes: watch.changes(), close: () => watch.close() };
  }

  #sendMain(): SentProcess | undefined {
    const main = this.client.mainProcess();
    return main && this.#send(main);
  }

  #send(process: GuestProcess): SentProcess {
    const served = this.#processes.get(process) ?? new ServedProcess(process, this.#clock);
    this.#processes.set(process, served);
    const { pid, command, note } = process;
    return { pid, command, note, remote: expose(served) };
  }
}

export type SentGuest = ReturnType<ServedGuest["describe"]>;
