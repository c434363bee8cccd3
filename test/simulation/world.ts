/**
 * The simulated world: a heap of events in true time, a seeded random source, hosts whose clocks
 * run at their own rate and which stop, crash and resume, and a network that loses, duplicates,
 * delays and cuts. All microtasks run after each event, so a seed always gives the same run.
 */
import { AppError, type Clock, type Log, type Random } from "../../src/domain/index.ts";
import type { PeerId, Protocol, Topic, Transport, Verdict } from "../../src/gossip/ports/ports.ts";

/** sfc32: small, fast, and good enough for schedules. */
export class Chance {
  #a: number;
  #b = 0x9e3779b9;
  #c = 0x243f6a88;
  #d = 1;

  constructor(seed: number) {
    this.#a = seed >>> 0;
    for (let turn = 0; turn < 12; turn++) this.next();
  }

  /** 0 ≤ x < 1. */
  next(): number {
    const t = (this.#a + this.#b + this.#d) >>> 0;
    this.#d = (this.#d + 1) >>> 0;
    this.#a = this.#b ^ (this.#b >>> 9);
    this.#b = (this.#c + (this.#c << 3)) >>> 0;
    this.#c = ((this.#c << 21) | (this.#c >>> 11)) >>> 0;
    this.#c = (this.#c + t) >>> 0;
    return t / 2 ** 32;
  }

  below(limit: number): number {
    return Math.floor(this.next() * limit);
  }

  between(low: number, high: number): number {
    return low + this.next() * (high - low);
  }

  happens(probability: number): boolean {
    return this.next() < probability;
  }

  pick<T>(from: readonly T[]): T {
    return from[this.below(from.length)] as T;
  }
}

/** Far more microtasks than any event needs. */
const MAX_TURNS = 2_000_000;

/** Timers that were due in skipped time fire within this time after the skip. */
export const LATE_TIMER_MS = 2_000;

interface Event {
  at: number;
  readonly order: number;
  run(): void;
  cancelled: boolean;
}

/**
 * Kinds and rates of the faults that a seed draws. Some runs are calm in one respect and wild in
 * others.
 */
export interface Faults {
  readonly loss: number;
  readonly doubling: number;
  /** Share of late messages, and their longest delay. */
  readonly late: number;
  readonly lateMs: number;
  /** Longest and shortest time of a message. */
  readonly latencyMs: number;
  readonly leastLatencyMs?: number;
  /** Mean milliseconds between two faults of each kind; 0 for none. */
  readonly crashEveryMs: number;
  readonly pauseEveryMs: number;
  /** The monotonic clock stands still while a host is stopped, as on some systems. */
  readonly standstill?: boolean;
  readonly cutEveryMs: number;
  readonly diskFullEveryMs: number;
  /** The rate of a host's clock is drawn from 1 ± this. */
  /** Largest error of wall clocks. */
  readonly skewMs: number;
  readonly drift: number;
  readonly syncMs: number;
}

export class World {
  readonly chance: Chance;
  readonly faults: Faults;
  readonly counts: Record<string, number> = {};
  readonly trace: string[] = [];
  /** True milliseconds. */
  now = 0;
  /** Moves refuse other ids. Scenarios without moves keep the ids with which their seeds failed. */
  hasValidUuids = false;
  #heap: Event[] = [];
  #order = 0;
  #hash = 0;
  #turns = 0;

  constructor(seed: number, faults: Faults) {
    this.chance = new Chance(seed);
    this.faults = faults;
  }

  count(name: string): void {
    this.counts[name] = (this.counts[name] ?? 0) + 1;
  }

  note(line: string): void {
    const text = `${this.now.toFixed(1)} ${line}`;
    this.trace.push(text);
    if (this.trace.length > 400) this.trace.shift();
    for (let index = 0; index < text.length; index++) {
      this.#hash = (Math.imul(this.#hash, 31) + text.charCodeAt(index)) | 0;
    }
  }

  /** Equal for two runs of a seed. Otherwise the simulation is not deterministic. */
  get traceHash(): number {
    return this.#hash >>> 0;
  }

  /** Called by repeated work, because an event that never ends would stop the world. */
  turn(): void {
    if (++this.#turns < MAX_TURNS) return;
    this.#turns = 0;
    const { stack } = new Error("something spins without waiting");
    console.error(`${this.trace.slice(-20).join("\n")}\n${String(stack)}`);
    process.exit(3);
  }

  after(milliseconds: number, run: () => void): Event {
    const event = {
      // Time passes even after the shortest wait, so that a loop of short waits ends.
      at: this.now + (milliseconds > 0 ? Math.max(1e-6, milliseconds) : 0),
      order: this.#order++,
      run,
      cancelled: false,
    };
    push(this.#heap, event);
    return event;
  }

  /**
   * Advances all clocks together, as if the whole world had been suspended. Each timer that was due
   * meanwhile fires once. Near events keep their distance, so that no request under way times out.
   */
  skip(milliseconds: number): void {
    const end = this.now + milliseconds;
    for (const event of this.#heap.splice(0)) {
      if (event.cancelled) continue;
      event.at = Math.max(event.at, end + Math.min(event.at - this.now, LATE_TIMER_MS));
      push(this.#heap, event);
    }
    this.now = end;
  }

  /** Runs until true time `end`, and calls `check` after each event. */
  async runUntil(end: number, check: () => void): Promise<void> {
    for (;;) {
      const next = this.#heap[0];
      if (next === undefined || next.at > end) break;
      pop(this.#heap);
      if (next.cancelled) continue;
      this.now = next.at;
      this.#turns = 0;
      next.run();
      await settle();
      check();
    }
    this.now = Math.max(this.now, end);
  }
}

/** A macrotask runs only after all microtasks. */
export const settle = (): Promise<void> => new Promise((resolve) => void setImmediate(resolve));

const isBefore = (a: Event, b: Event): boolean =>
  a.at < b.at || (a.at === b.at && a.order < b.order);

function push(heap: Event[], event: Event): void {
  heap.push(event);
  let at = heap.length - 1;
  while (at > 0) {
    const parent = (at - 1) >> 1;
    if (!isBefore(event, heap[parent] as Event)) break;
    heap[at] = heap[parent] as Event;
    at = parent;
  }
  heap[at] = event;
}

function pop(heap: Event[]): void {
  const last = heap.pop();
  if (last === undefined || heap.length === 0) return;
  let at = 0;
  for (;;) {
    let child = 2 * at + 1;
    if (child >= heap.length) break;
    if (child + 1 < heap.length && isBefore(heap[child + 1] as Event, heap[child] as Event)) {
      child++;
    }
    if (!isBefore(heap[child] as Event, last)) break;
    heap[at] = heap[child] as Event;
    at = child;
  }
  heap[at] = last;
}

/**
 * A machine with its clock. Each incarnation ends with a crash, after which its callbacks never
 * run.
 */
export class Host {
  readonly world: World;
  readonly name: string;
  readonly rate: number;
  wallOffset: number;
  incarnation = 0;
  up = true;
  pausedUntil = 0;
  /** Gets the debug lines of the log, which the trace leaves out. May cause a fault. */
  onDebug: Log["debug"] | undefined;
  #stoodStillMs = 0;

  constructor(world: World, name: string) {
    this.world = world;
    this.name = name;
    this.rate = 1 + world.chance.between(-world.faults.drift, world.faults.drift);
    this.wallOffset = world.chance.between(-1, 1) * world.faults.skewMs;
  }

  /** Runs the callback in this incarnation, or later if the host is stopped. */
  later(trueMs: number, run: () => void): { cancel(): void } {
    const { incarnation } = this;
    const fire = () => {
      if (this.incarnation !== incarnation || !this.up) return;
      if (this.world.now < this.pausedUntil) {
        event = this.world.after(this.pausedUntil - this.world.now, fire);
      } else run();
    };
    let event = this.world.after(trueMs, fire);
    return { cancel: () => void (event.cancelled = true) };
  }

  /** Stops the host for this long. */
  pause(milliseconds: number): void {
    this.wake();
    this.pausedUntil = this.world.now + milliseconds;
    if (this.world.faults.standstill === true) this.#stoodStillMs += milliseconds;
  }

  wake(): void {
    const leftMs = Math.max(0, this.pausedUntil - this.world.now);
    this.pausedUntil -= leftMs;
    if (this.world.faults.standstill === true) this.#stoodStillMs -= leftMs;
  }

  monotonic(): number {
    return (this.world.now - this.#stoodStillMs) * this.rate;
  }

  clock(): Clock {
    return {
      now: () => 1_800_000_000_000 + this.wallOffset + this.world.now * this.rate,
      monotonic: () => this.monotonic(),
      after: (ms, callback) => this.later(ms / this.rate, callback),
      sleep: (ms, options) =>
        new Promise((resolve, reject) => {
          const { signal } = options ?? {};
          const onAbort = () => {
            timer.cancel();
            reject(signal?.reason as Error);
          };
          const timer = this.later(ms / this.rate, () => {
            signal?.removeEventListener("abort", onAbort);
            resolve();
          });
          if (signal?.aborted === true) onAbort();
          else signal?.addEventListener("abort", onAbort);
        }),
    };
  }

  random(): Random {
    const { chance } = this.world;
    const bytes = (length: number) => Uint8Array.from({ length }, () => chance.below(256));
    const uuid = () => {
      const hex = Buffer.from(bytes(16)).toString("hex");
      if (!this.world.hasValidUuids) return hex;
      return hex.replace(/^(.{8})(.{4}).(.{3}).(.{3})/, "$1-$2-4$3-8$4-");
    };
    return { bytes, uuid };
  }

  log(): Log {
    const formatted = (_key: string, value: unknown) =>
      value instanceof Error ? String(value) : value;
    const note = (level: string) => (message: string, fields?: Record<string, unknown>) => {
      if (fields?.["code"] === "identity_copied") this.world.count("reports of a copied identity");
      this.world.note(
        `${this.name} ${level} ${message} ${JSON.stringify(fields ?? {}, formatted)}`,
      );
    };
    const log: Log = {
      debug: (message, fields) => this.onDebug?.(message, fields),
      info: note("info"),
      warn: note("warn"),
      error: note("error"),
      child: () => log,
    };
    return log;
  }

  crash(): void {
    this.incarnation++;
    this.up = false;
    this.world.count("crashes");
    this.world.note(`${this.name} crashes`);
  }
}

type Handler = (from: PeerId, body: Uint8Array) => Promise<Uint8Array>;

interface Port {
  readonly host: Host;
  readonly incarnation: number;
  readonly handlers: Map<Protocol, Handler>;
  readonly topics: Map<Topic, (from: PeerId, body: Uint8Array) => Verdict>;
}

/** Peer ids are `p:` and the node's name. */
export const toPeerId = (node: string): PeerId => `p:${node}`;

export class Network {
  readonly #world: World;
  readonly #ports = new Map<PeerId, Port>();
  /** `from>to` */
  readonly #cut = new Set<string>();
  calm = false;

  constructor(world: World) {
    this.#world = world;
  }

  cut(from: string, to: string): void {
    this.#cut.add(`${toPeerId(from)}>${toPeerId(to)}`);
  }

  heal(): void {
    this.#cut.clear();
  }

  /** Delivers `run` at `to` after a while, perhaps twice or never. */
  #carry(from: PeerId, to: PeerId, run: (port: Port) => void): void {
    const { chance, faults } = this.#world;
    const copies = !this.calm && chance.happens(faults.doubling) ? 2 : 1;
    for (let copy = 0; copy < copies; copy++) {
      if (!this.calm && chance.happens(faults.loss)) continue;
      const isLate = !this.calm && chance.happens(faults.late);
      const delay =
        chance.between(faults.leastLatencyMs ?? 0.2, faults.latencyMs) +
        (isLate ? chance.between(0, faults.lateMs) : 0);
      this.#world.after(delay, () => {
        if (this.#cut.has(`${from}>${to}`)) return;
        const port = this.#ports.get(to);
        if (port?.incarnation !== port?.host.incarnation || port === undefined || !port.host.up)
          return;
        port.host.later(0, () => run(port));
      });
    }
  }

  transport(host: Host): Transport {
    const self = toPeerId(host.name);
    const port: Port = {
      host,
      incarnation: host.incarnation,
      handlers: new Map(),
      topics: new Map(),
    };
    this.#ports.set(self, port);
    const request: Transport["request"] = (to, protocol, body, { timeoutMs, signal }) =>
      new Promise((resolve, reject) => {
        signal?.throwIfAborted();
        const timer = host.later(timeoutMs / host.rate, () => {
          reject(new AppError("peer_unreachable", `${to} does not respond`));
        });
        const { incarnation } = host;
        const onAbort = () => finish(() => reject(signal?.reason as Error));
        signal?.addEventListener("abort", onAbort);
        const finish = (settleIt: () => void) => {
          timer.cancel();
          signal?.removeEventListener("abort", onAbort);
          // The caller may be dead. An earlier incarnation never gets the response.
          if (host.incarnation === incarnation) settleIt();
        };
        this.#carry(self, to, (there) => {
          const handler = there.handlers.get(protocol);
          if (handler === undefined) return;
          handler(self, body).then(
            (response) => this.#carry(to, self, () => finish(() => resolve(response))),
            (error: unknown) =>
              this.#carry(to, self, () => finish(() => reject(Object(error) as Error))),
          );
        });
      });
    return {
      peerId: self,
      addresses: () => [],
      publish: async (topic, body) => {
        for (const to of this.#ports.keys()) {
          if (to !== self) this.#carry(self, to, (there) => there.topics.get(topic)?.(self, body));
        }
      },
      subscribe: (topic, handler) => void port.topics.set(topic, handler),
      request,
      handle: (protocol, handler) => void port.handlers.set(protocol, handler),
      setMembers: () => undefined,
      dial: async () => self,
      hasProtocol: async () => true,
      connections: () => [...this.#ports.keys()].filter((peer) => peer !== self),
      connectionsTo: () => ["only"],
      onConnection: () => () => undefined,
      hangUp: () => undefined,
      refuse: () => undefined,
      quarantinedMessages: () => [],
      counters: () => ({}),
      traffic: () => [],
      close: async () => undefined,
    };
  }
}
