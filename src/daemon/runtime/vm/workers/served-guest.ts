/** Serves a guest's processes, files and connections to the main thread. */
import type {
  Clock,
  GuestCommand,
  GuestConnection,
  GuestFolders,
  GuestProcess,
  OutputReader,
  PortOptions,
} from "../../../../domain/index.ts";
import { expose, type Remote } from "../../../host/threads/remote.ts";
import type { AgentClient } from "../../agent/agent-client.ts";
import { ServedLinks } from "./served-links.ts";

/** The main thread chooses the ids of readers, so that a reader exists before the next output. */
export class ServedProcess {
  readonly process: GuestProcess;
  readonly #readers = new Map<number, OutputReader>();

  constructor(process: GuestProcess) {
    this.process = process;
  }

  awaitEnd = (): GuestProcess["ended"] => this.process.ended;

  addReader(id: number, untilPause: boolean): void {
    this.#readers.set(id, this.process.output({ untilPause }));
  }

  async read(id: number): ReturnType<OutputReader["next"]> {
    const reader = this.#readers.get(id);
    if (reader === undefined) throw new Error("the reader has left");
    return reader.next();
  }

  removeReader(id: number): void {
    this.#readers.get(id)?.leave();
    this.#readers.delete(id);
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

/** The main thread calls `client` itself where arguments and results can be sent as they are. */
export class ServedGuest {
  readonly client: AgentClient;
  readonly links: ServedLinks;
  readonly #processes = new WeakMap<GuestProcess, ServedProcess>();

  constructor(client: AgentClient, clock: Clock) {
    this.client = client;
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

  async watch(...request: Parameters<GuestFolders["watch"]>) {
    const watch = await this.client.folders.watch(...request);
    return { changes: watch.changes(), close: () => watch.close() };
  }

  #sendMain(): SentProcess | undefined {
    const main = this.client.mainProcess();
    return main && this.#send(main);
  }

  #send(process: GuestProcess): SentProcess {
    const served = this.#processes.get(process) ?? new ServedProcess(process);
    this.#processes.set(process, served);
    const { pid, command, note } = process;
    return { pid, command, note, remote: expose(served) };
  }
}

export type SentGuest = ReturnType<ServedGuest["describe"]>;
