/** Passes packets between the links of this node's guests, and to and from other nodes. */
import { once } from "node:events";
import { createServer, type Socket } from "node:net";
import {
  type Clock,
  type ForwarderClient,
  MAX_LINK_BACKLOG_BYTES,
  MessageReader,
  SWITCH_LENGTH_BYTES,
  SWITCH_MESSAGE_BYTES,
  type SwitchPort,
  toSwitchMessage,
} from "../../domain/index.ts";

const IP = { headBytes: 20, sourceAt: 12, destinationAt: 16 };
/** Packets that are kept for a guest without a link. */
const MAX_WAITING = 16;
/** A limited guest may send or receive this much at once, or the bytes of a second. */
const MIN_BURST_BYTES = 131_072;
/** Any process of the host can connect, so a connection without a token ends after this time. */
const TOKEN_MS = 30_000;

export interface PortSettings extends SwitchPort {
  readonly token: string;
}

interface Port {
  readonly sandboxId: string;
  settings: PortSettings;
  link?: Socket | undefined;
  readonly waiting: Uint8Array[];
  /** The times up to which the guest's rate is used up. */
  readonly busyUntil: { sent: number; received: number };
}

/** Undefined for a message that has no IPv4 packet. */
const readAddress = (message: Uint8Array, at: number): number | undefined =>
  message.length < SWITCH_LENGTH_BYTES + IP.headBytes ||
  (message[SWITCH_LENGTH_BYTES] ?? 0) >> 4 !== 4
    ? undefined
    : new DataView(message.buffer, message.byteOffset).getUint32(SWITCH_LENGTH_BYTES + at);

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
    const port = known ?? { sandboxId, settings, waiting: [], busyUntil: { sent: 0, received: 0 } };
    port.settings = settings;
    this.#ports.set(sandboxId, port);
    this.#byToken.set(settings.token, port);
    for (const [address, id] of settings.networks) this.#byAddress.set(`${id} ${address}`, port);
  }

  setRoutes(networkId: string, nodeIds: ReadonlyMap<number, string>): void {
    if (nodeIds.size === 0) this.#routes.delete(networkId);
    else this.#routes.set(networkId, nodeIds);
  }

  setHeld(networkIds: readonly string[]): void {
    this.#held = networkIds;
  }

  dropWaiting(sandboxId: string): void {
    this.#ports.get(sandboxId)?.waiting.splice(0);
  }

  /** The sender's node has checked the source. */
  receive(networkId: string, packet: Uint8Array): void {
    this.#deliver(networkId, toSwitchMessage(packet), false);
  }

  #unlist(port: Port): void {
    this.#ports.delete(port.sandboxId);
    this.#byToken.delete(port.settings.token);
    for (const [address, id] of port.settings.networks) {
      // Another guest may have got the address in the same change.
      const key = `${id} ${address}`;
      if (this.#byAddress.get(key) === port) this.#byAddress.delete(key);
    }
  }

  #accept(socket: Socket): void {
    const reader = new MessageReader(SWITCH_MESSAGE_BYTES);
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
    const networkId = port.settings.networks.get(readAddress(message, IP.sourceAt) ?? 0);
    if (networkId !== undefined && this.#isWithinRate(port, "sent", message))
      this.#deliver(networkId, message, true);
  }

  #deliver(networkId: string, message: Uint8Array, mayForward: boolean): void {
    if (this.#held.includes(networkId)) return;
    const address = readAddress(message, IP.destinationAt) ?? 0;
    const port = this.#byAddress.get(`${networkId} ${address}`);
    if (port === undefined) {
      const nodeId = mayForward ? this.#routes.get(networkId)?.get(address) : undefined;
      if (nodeId !== undefined)
        this.#client.onOutbound(nodeId, networkId, message.subarray(SWITCH_LENGTH_BYTES));
    } else if (port.link !== undefined) this.#send(port, port.link, message);
    else if (port.settings.isRunning && port.waiting.length < MAX_WAITING) {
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
