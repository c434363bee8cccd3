/** The main thread's side of a guest whose agent is connected to a worker. */
import type {
  GuestAccess,
  GuestConnection,
  GuestFolders,
  GuestLinks,
  GuestProcess,
  OutputReader,
  TerminalSize,
} from "../../../domain/index.ts";
import type { EventOptions } from "../../../formats/envd/process-events.ts";
import { ByteBatches } from "../../../system/threads/byte-batches.ts";
import type { DirectSource } from "../../../system/threads/lent-connection.ts";
import { type Remote, expose } from "../../../system/threads/remote.ts";
import { parseAccounts } from "../../agent/guest-accounts.ts";
import type {
  SentConnection,
  SentGuest,
  SentProcess,
  ServedGuest,
  ServedProcess,
} from "./served-guest.ts";
import { receiveAttachment } from "./sent-attachment.ts";
import { MessageCounters } from "./message-counters.ts";
import { assertAgentCan } from "../../old-guests/index.ts";

class RemoteProcess implements GuestProcess {
  readonly pid: number;
  readonly command: readonly string[];
  readonly note: unknown;
  readonly #remote: Remote<ServedProcess>;
  #ended: GuestProcess["ended"] | undefined;
  #lastReader = 0;

  constructor({ pid, command, note, remote }: SentProcess) {
    this.pid = pid;
    this.command = command;
    this.note = note;
    this.#remote = remote;
  }

  get ended(): GuestProcess["ended"] {
    return (this.#ended ??= this.#remote.awaitEnd().catch(() => undefined));
  }

  output({ untilPause = false } = {}): OutputReader & DirectSource<EventOptions> {
    const id = ++this.#lastReader;
    this.#remote.addReader.notify(id, untilPause);
    return {
      next: () => this.#remote.read(id),
      writeTo: (connection, options) => this.#remote.writeEvents(id, connection, options),
      leave: () => this.#remote.removeReader.notify(id),
    };
  }

  attach = (key: string) => this.#remote.attach(key).then(receiveAttachment);

  write(input: Uint8Array): Promise<boolean> {
    return this.#remote.process.write(input).catch(() => false);
  }

  endInput(): void {
    this.#remote.process.endInput.notify();
  }

  signal(number: number, options?: { group?: boolean }): void {
    this.#remote.process.signal.notify(number, options);
  }

  kill(): Promise<void> {
    return this.#remote.process.kill();
  }

  resize({ columns, rows }: TerminalSize): void {
    this.#remote.process.resize.notify({ columns, rows });
  }
}

const toConnection = ({ output, remote }: SentConnection): GuestConnection => ({
  output: () => output,
  write: (bytes) => remote.write(bytes).catch(() => false),
  endInput: () => remote.endInput.notify(),
  close: () => remote.close.notify(),
});

const createRemoteFolders = (guest: Remote<ServedGuest>): GuestFolders => ({
  list: (...args) => guest.client.folders.list(...args),
  make: (...args) => guest.client.folders.make(...args),
  move: (...args) => guest.client.folders.move(...args),
  setOwner: (...args) => guest.client.folders.setOwner(...args),
  setMode: (...args) => guest.client.folders.setMode(...args),
  remove: (...args) => guest.client.folders.remove(...args),
  setAttributes: (...args) => guest.client.folders.setAttributes(...args),
  async watch(...args) {
    const { changes, close } = await guest.watch(...args);
    return { changes: () => changes, close };
  },
});

type Call<Name extends keyof GuestAccess> = GuestAccess[Name];

const ignore = (): void => undefined;

/** The main thread's side of a guest's links. */
function createRemoteLinks(guest: Remote<ServedGuest>, protocol: number): GuestLinks {
  let lastId = 0;
  return {
    async openNetworks(networks, to) {
      const link = await guest.client.links.openNetworks(networks, to);
      return { ...link, closed: link.closed.catch(ignore) };
    },
    attachFolder(folder, inner, onRequest) {
      assertAgentCan({ protocol }, "link", "a client's folders");
      const [id, counters] = [++lastId, new MessageCounters()];
      let isOpen = true;
      const onMessage = (request: Uint8Array): void => {
        counters.onReceived("fromGuest", request);
        if (isOpen) onRequest(request);
      };
      const end = { id, counters: counters.memory, listener: expose({ onMessage }) };
      // After a failure the worker does not know the link, which then counts as closed.
      guest.links.attachFolder(end, folder, inner).catch(ignore);
      return {
        send(message) {
          if (!isOpen) return;
          counters.onSent("toGuest", message);
          guest.links.send.notify(id, message);
        },
        backlog: () => (isOpen ? counters.backlog : 0),
        drained: () => guest.links.drained(id).catch(ignore),
        closed: guest.links
          .awaitClose(id)
          .catch(ignore)
          .finally(() => (isOpen = false)),
        close() {
          isOpen = false;
          guest.links.close.notify(id);
        },
      };
    },
    prepareRelay(folder, inner) {
      assertAgentCan({ protocol }, "link", "a client's folders");
      return (descriptor, signal) => guest.links.relayFolder(descriptor, folder, inner, signal);
    },
    awaitFolders: (folders) => guest.client.links.awaitFolders(folders),
    completeMounts: (folders, options) => guest.client.links.completeMounts(folders, options),
  };
}

export class RemoteGuest implements GuestAccess {
  readonly folders: GuestFolders;
  readonly links: GuestLinks;
  readonly #remote: Remote<ServedGuest>;
  readonly #processes = new WeakMap<Remote<ServedProcess>, RemoteProcess>();
  #main: RemoteProcess | undefined;

  private constructor({ remote, protocol }: SentGuest) {
    this.#remote = remote;
    this.folders = createRemoteFolders(remote);
    this.links = createRemoteLinks(remote, protocol);
  }

  /** Returns `known` while the agent's connection is the same, because callers keep state by it. */
  static receive(sent: SentGuest, known: RemoteGuest | undefined): RemoteGuest {
    const guest = known && known.#remote === sent.remote ? known : new RemoteGuest(sent);
    guest.#main = sent.main && guest.#receive(sent.main);
    return guest;
  }

  #receive(sent: SentProcess): RemoteProcess {
    const process = this.#processes.get(sent.remote) ?? new RemoteProcess(sent);
    this.#processes.set(sent.remote, process);
    return process;
  }

  start: Call<"start"> = async (command) => {
    const process = this.#receive(await this.#remote.start(command));
    if (command.isMain === true) this.#main = process;
    return process;
  };

  processes: Call<"processes"> = async () => {
    const { all, main } = await this.#remote.listProcesses();
    this.#main = main && this.#receive(main);
    return all.map((sent) => this.#receive(sent));
  };

  reattach: Call<"reattach"> = (...args) =>
    this.#remote.reattach(...args).then((sent) => sent && receiveAttachment(sent));
  mainProcess: Call<"mainProcess"> = () => this.#main;
  signalMain: Call<"signalMain"> = (number) => this.#remote.client.signalMain.notify(number);
  killMain: Call<"killMain"> = () => this.#remote.client.killMain();
  killProcess: Call<"killProcess"> = (pid) => this.#remote.client.killProcess(pid);
  accounts: Call<"accounts"> = () => this.#remote.client.readAccountFiles().then(parseAccounts);
  connect: Call<"connect"> = (...args) => this.#remote.connect(...args).then(toConnection);
  accept: Call<"accept"> = (port) => this.#remote.accept(port).then(toConnection);
  exportVolume: Call<"exportVolume"> = (...args) =>
    this.#remote.exportVolume(...args).then(toConnection);
  measure: Call<"measure"> = () => this.#remote.client.measure();
  installTrust: Call<"installTrust"> = (...args) => this.#remote.client.installTrust(...args);
  listAllProcesses: Call<"listAllProcesses"> = () => this.#remote.client.listAllProcesses();
  pack: Call<"pack"> = (...args) => this.#remote.client.pack(...args);
  packAll: Call<"packAll"> = (...args) => this.#remote.client.packAll(...args);
  unpack: Call<"unpack"> = (folder, archive, options) =>
    this.#remote.unpack(folder, new ByteBatches(archive), options);
  stat: Call<"stat"> = (...args) => this.#remote.client.stat(...args);
  read: Call<"read"> = (...args) => this.#remote.client.read(...args);
  open: Call<"open"> = (...args) => this.#remote.client.open(...args);
  write: Call<"write"> = (path, content, options) =>
    this.#remote.write(path, new ByteBatches(content), options);
}
