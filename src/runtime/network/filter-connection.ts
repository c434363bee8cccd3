/** The daemon's connection to the filter of one guest (native/host/netfilter/control.c). */
import { randomBytes } from "node:crypto";
import type { Duplex } from "node:stream";
import { AppError, type Clock, type GuestTraffic, withTimeLimit } from "../../domain/index.ts";
import { describeRefusal, type Subnets } from "./refusals.ts";
import { formatListeners } from "./filter-rules.ts";
import { UNNAMED_FILTER_VERSION, filterOpensListeners } from "../old-guests/index.ts";

/** The filter does nothing that takes long, but a busy host may not run it at once. */
const RESPONSE_MS = 10_000;
/** A filter outlives its daemon, so both ends name the version of their protocol. */
const VERSION = 3;
const MAX_LINE = 384;
const DONE = /^done (\d+) (\d+)(?: (\d+)(?: (\d{1,15}))?)?$/;
const REFUSED = /^refused (-?\d+) (\d+) ([0-9a-f]{32}) (\d+)(?: ([\w.:?-]{1,255}))?$/;

export class FilterConnection {
  /** Tells the proxy whose connections the filter has redirected. */
  readonly proxyToken = randomBytes(16).toString("hex");
  /** Called when the filter first has rules that redirect. */
  onProxyNeeded: (() => void) | undefined;
  /** Called while the guest uses its name servers, because the filter cannot read files. */
  onResolversNeeded: (() => void) | undefined;
  /** Monotonic time of the last use of an exposed port, as of the last response. */
  portsUsedAt = -Infinity;
  readonly subnets: Subnets;
  readonly #socket: Duplex;
  readonly #clock: Clock;
  readonly #onRefusal: (message: string) => void;
  /** Commands that wait for their responses, oldest first. */
  readonly #waiting: ((response: GuestTraffic | undefined) => void)[] = [];
  #partialLine = "";
  #version: number | undefined;

  constructor(
    socket: Duplex,
    subnets: Subnets,
    clock: Clock,
    onRefusal: (message: string) => void,
  ) {
    this.subnets = subnets;
    this.#socket = socket;
    this.#clock = clock;
    this.#onRefusal = onRefusal;
    socket.on("data", (bytes: Buffer) => this.#receive(bytes.toString("latin1")));
    socket.once("close", () => {
      for (const settle of this.#waiting.splice(0)) settle(undefined);
    });
  }

  get isOpen(): boolean {
    return !this.#socket.destroyed;
  }

  /**
   * Resolves when the commands are in effect, with the traffic until then.
   * @throws AppError driver_unavailable; the connection is closed then
   */
  async send(commands: string): Promise<GuestTraffic> {
    const responding = new Promise<GuestTraffic | undefined>((resolve) => {
      if (!this.isOpen) return resolve(undefined);
      this.#waiting.push(resolve);
      this.#socket.write(`${commands}sync ${VERSION}\n`);
    });
    const response = await withTimeLimit(responding, { clock: this.#clock, ms: RESPONSE_MS });
    if (response !== undefined) return response;
    this.close();
    throw new AppError("driver_unavailable", "the network filter does not respond");
  }

  /**
   * Lets QEMU have one listener on each host port.
   * @throws AppError driver_unavailable
   */
  async allowListeners(hostPorts: readonly number[]): Promise<void> {
    if (this.#version === undefined) await this.send("");
    if (filterOpensListeners(this.#version)) await this.send(formatListeners(hostPorts));
  }

  close(): void {
    this.#socket.destroy();
  }

  /** The filter parses what the guest sends, so its lines are not trusted. */
  #receive(text: string): void {
    const lines = (this.#partialLine + text).split("\n");
    this.#partialLine = lines.pop() ?? "";
    if (this.#partialLine.length > MAX_LINE || !lines.every((line) => this.#take(line))) {
      this.close();
    }
  }

  #take(line: string): boolean {
    if (line === "proxy") {
      this.onProxyNeeded?.();
      this.onProxyNeeded = undefined;
      return true;
    }
    if (line === "resolvers") {
      this.onResolversNeeded?.();
      return true;
    }
    const [, sent, received, version = UNNAMED_FILTER_VERSION, unusedMs] = DONE.exec(line) ?? [];
    if (sent !== undefined) {
      this.#version = Number(version);
      if (unusedMs !== undefined) this.portsUsedAt = this.#clock.monotonic() - Number(unusedMs);
      this.#waiting.shift()?.({ sentBytes: Number(sent), receivedBytes: Number(received) });
      return true;
    }
    const [, verdict, protocol, hex, port, name] = REFUSED.exec(line) ?? [];
    if (hex === undefined) return false;
    const address = [...Buffer.from(hex, "hex")];
    const numbers = { verdict: Number(verdict), protocol: Number(protocol), port: Number(port) };
    this.#onRefusal(describeRefusal({ ...numbers, address, name }, this.subnets));
    return true;
  }
}
