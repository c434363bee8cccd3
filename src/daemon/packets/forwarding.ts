/** Passes packets between the links of this node's guests, and to and from other nodes. */
import { once } from "node:events";
import { createServer, type Socket } from "node:net";
import {
  type Clock,
  type ForwarderClient,
  MAX_LINK_BACKLOG_BYTES,
  type PacketHead,
  SWITCH_LENGTH_BYTES,
  SWITCH_MESSAGE_BYTES,
  type Shortcut,
  type SwitchAddress,
  type SwitchPort,
  readPacketHead,
  toFlow,
  toSwitchMessage,
} from "../../domain/index.ts";
import { createMessageSplitter } from "../../system/frame-splitter.ts";

/** Packets that are kept for a guest without a link. */
const MAX_WAITING = 16;
/** A limited guest may send or receive this much at once, or the bytes of a second. */
const MIN_BURST_BYTES = 131_072;
/** Any process of the host can connect, so a connection without a token ends after this time. */
const TOKEN_MS = 30_000;

export type PortSettings = SwitchPort & Omit<SwitchAddress, "path">;

interface Port {
  readonly sandboxId: string;
  settings: PortSettings;
  link?: Socket | undefined;
  readonly waiting: Uint8Array[];
  readonly version: Int32Array;
  /** Those that its link has got, by flow. */
  readonly shortcuts: Map<string, Shortcut>;
  /** The times up to which the guest's rate is used up. */
  readonly busyUntil: { sent: number; received: number };
}

const createPort = (sandboxId: string, settings: PortSettings): Port => ({
  sandboxId,
  settings,
  waiting: [],
  version: new Int32Array(settings.version),
  shortcuts: new Map(),
  busyUntil: { sent: 0, received: 0 },
});

/** Ends the shortcuts from and to a guest, at once and in all threads. */
function endShortcuts(port: Port): void {
  Atomics.add(port.version, 0, 1);
  port.shortcuts.clear();
}

/** Only for TCP, because the first packets on a shortcut overtake those that are still here. */
function offerShortcut(sender: Port, receiver: Port, head: PacketHead): void {
  if (!head.isTcp || sender.settings.bytesPerS > 0 || receiver.settings.bytesPerS > 0) return;
  const [flow, receiverToken] = [toFlow(head), receiver.settings.token];
  const [known, receiverVersion] = [sender.shortcuts.get(flow), Atomics.load(receiver.version, 0)];
  if (known?.receiverToken === receiverToken && known.receiverVersion === receiverVersion) return;
  const senderVersion = Atomics.load(sender.version, 0);
  const shortcut = { flow, senderVersion, receiverToken, receiverVersion };
  sender.shortcuts.set(flow, shortcut);
  sender.link?.write(toSwitchMessage(Buffer.from(JSON.stringify(shortcut))));
}

const ignore = (): void => undefined;

/** Every local user can connect, and a link sends its token at once. */
const MAX_WITHOUT_TOKEN = 256;

export class Forwarding {
  readonly #clock: Clock;
  readonly #client: ForwarderClient;
  readonly #ports = new Map<string, Port>();
  readonly #byToken = new Map<string, Port>();
  /** By the network's id and the address. */
  readonly #byAddress = new Map<string, Port>();
  readonly #routes = new Map<string, ReadonlyMap<number, string>>();
  /** The oldest first. */
  readonly #withoutToken = new Set<Socket>();
  #held: readonly string[] = [];

  constructor(clock: Clock, client: ForwarderClient) {
    this.#clock = clock;
    this.#client = client;
  }

  async listen(path: string): Promise<void> {
    const server = createServer((socket) => this.#accept(socket.on("error", ignore)));
    await once(server.listen({ path, backlog: 4_096 }), "listening");
    server.on("error", ignore);
  }

  setPort(sandboxId: string, settings: PortSettings | undefined): void {
    const known = this.#ports.get(sandboxId);
    if (known !== undefined) this.#unlist(known);
    if (settings === undefined) return void known?.link?.destroy();
    const port = known ?? createPort(sandboxId, settings);
    port.settings = settings;
    this.#ports.set(sandboxId, port);
    this.#byToken.set(settings.token, port);
    for (const [address, id] of settings.networks) {
      const previous = this.#byAddress.get(`${id} ${address}`);
      if (previous !== undefined) endShortcuts(previous);
      this.#byAddress.set(`${id} ${address}`, port);
    }
  }

  setRoutes(networkId: string, nodeIds: ReadonlyMap<number, string>): void {
    if (nodeIds.size === 0) this.#routes.delete(networkId);
    else this.#routes.set(networkId, nodeIds);
  }

  setHeld(networkIds: readonly string[]): void {
    this.#held = networkIds;
    for (const port of this.#ports.values())
      if ([...port.settings.networks.values()].some((id) => networkIds.includes(id)))
        endShortcuts(port);
  }

  dropWaiting(sandboxId: string): void {
    this.#ports.get(sandboxId)?.waiting.splice(0);
  }

  /** The sender's node has checked the source. */
  receive(networkId: string, packet: Uint8Array): void {
    const head = readPacketHead(packet);
    if (head !== undefined) this.#deliver(networkId, head, toSwitchMessage(packet));
  }

  #unlist(port: Port): void {
    endShortcuts(port);
    this.#ports.delete(port.sandboxId);
    this.#byToken.delete(port.settings.token);
    for (const [address, id] of port.settings.networks) {
      // Another guest may have got the address in the same change.
      const key = `${id} ${address}`;
      if (this.#byAddress.get(key) === port) this.#byAddress.delete(key);
    }
  }

  #accept(socket: Socket): void {
    const reader = createMessageSplitter(SWITCH_MESSAGE_BYTES);
    const timer = this.#clock.after(TOKEN_MS, () => socket.destroy());
    const [oldest] = this.#withoutToken.add(socket);
    if (oldest !== undefined && this.#withoutToken.size > MAX_WITHOUT_TOKEN)
      this.#withoutToken.delete(oldest.destroy());
    let port: Port | undefined;
    const onMessage = (message: Uint8Array): void => {
      if (port !== undefined) return this.#take(port, message);
      timer.cancel();
      this.#withoutToken.delete(socket);
      port = this.#byToken.get(Buffer.from(message).toString("latin1", SWITCH_LENGTH_BYTES));
      if (port === undefined) return void socket.destroy();
      port.link?.destroy();
      port.link = socket;
      endShortcuts(port);
      for (const waiting of port.waiting.splice(0)) socket.write(waiting);
    };
    socket.on("data", (bytes: Buffer) => {
      try {
        for (const message of reader.read(bytes)) if (!socket.destroyed) onMessage(message);
      } catch {
        socket.destroy();
      }
    });
    socket.once("close", () => {
      timer.cancel();
      this.#withoutToken.delete(socket);
      if (port?.link === socket) port.link = undefined;
    });
  }

  /** The source decides the network, so a packet with another's address has none. */
  #take(port: Port, message: Uint8Array): void {
    const head = readPacketHead(message.subarray(SWITCH_LENGTH_BYTES));
    if (head === undefined) return;
    const networkId = port.settings.networks.get(head.source);
    if (networkId !== undefined && this.#isWithinRate(port, "sent", message))
      this.#deliver(networkId, head, message, port);
  }

  /** @param sender absent for a packet from another node, which is not sent on again */
  #deliver(networkId: string, head: PacketHead, message: Uint8Array, sender?: Port): void {
    if (this.#held.includes(networkId)) return;
    const address = head.destination;
    const port = this.#byAddress.get(`${networkId} ${address}`);
    if (port === undefined) {
      const nodeId = sender && this.#routes.get(networkId)?.get(address);
      if (nodeId !== undefined)
        this.#client.onOutbound(nodeId, networkId, message.subarray(SWITCH_LENGTH_BYTES));
    } else if (port.link !== undefined) {
      if (sender !== undefined) offerShortcut(sender, port, head);
      this.#send(port, port.link, message);
    } else if (port.settings.isRunning && port.waiting.length < MAX_WAITING) {
      port.waiting.push(new Uint8Array(message));
      this.#client.onWaiting(port.sandboxId);
    }
  }

  #send(port: Port, link: Socket, message: Uint8Array): void {
    const hasRoom = link.writableLength < MAX_LINK_BACKLOG_BYTES;
    if (!hasRoom || !this.#isWithinRate(port, "received", message)) return;
    // The packets of one read share one system call.
    if (link.writableCorked === 0) {
      link.cork();
      process.nextTick(() => link.uncork());
    }
    // A small view would keep the whole buffer of its read while it waits.
    link.write(message.length < message.buffer.byteLength / 4 ? Buffer.from(message) : message);
  }

  #isWithinRate(
    { settings, busyUntil }: Port,
    direction: keyof Port["busyUntil"],
    message: Uint8Array,
  ): boolean {
    const bytesPerMs = settings.bytesPerS / 1_000;
    if (bytesPerMs === 0) return true;
    const now = this.#clock.monotonic();
    const bytes = message.length - SWITCH_LENGTH_BYTES;
    const until = Math.max(now, busyUntil[direction]) + bytes / bytesPerMs;
    if (until - now > Math.max(1_000, MIN_BURST_BYTES / bytesPerMs)) return false;
    busyUntil[direction] = until;
    return true;
  }
}
