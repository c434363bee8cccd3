/** The main thread's side of the proxy, whose threads start when guests need them. */
import type { Worker } from "node:worker_threads";
import {
  ALL_TRAFFIC,
  AppError,
  type CheckedRequest,
  type Clock,
  type EgressProxy,
  type Log,
  type NodeNetworkSource,
  type ProxyClients,
  type RequestCheck,
} from "../../domain/index.ts";
import type { Remote } from "../../system/threads/remote.ts";
import { startThread } from "../../system/threads/linked-thread.ts";
import type { TrustPaths } from "../../images/source/trust.ts";
import type { ProxyAddress } from "../../runtime/network/node-rules.ts";
import {
  ConnectionBudget,
  createBudget,
  setGuestCount,
  type SharedBudget,
} from "./connection-budget.ts";
import type { MainMethods, ThreadMethods } from "./proxy-thread.ts";

const RESTART_MS = 1_000;

interface ProxyDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly nodeNetwork: NodeNetworkSource;
  readonly trust: TrustPaths;
  readonly threads: number;
  /** Of all threads together. */
  readonly maxConnections: number;
  /** The threads' compiled entry file. */
  readonly entry?: URL;
}

/** Guests of the warm pool have no id. */
interface Filter {
  readonly onPort: (port: number) => void;
  readonly slot: Slot;
  readonly subnet: string | undefined;
  guestId?: string;
}

/** The place of one thread. A guest stays in its slot, also when the thread is replaced. */
interface Slot {
  readonly index: number;
  readonly tokens: Set<string>;
  thread?: { worker: Worker; remote: Remote<ThreadMethods>; isListening: boolean } | undefined;
}

export class ThreadProxy implements EgressProxy, ProxyAddress {
  readonly #deps: ProxyDeps;
  /** By token. */
  readonly #filters = new Map<string, Filter>();
  readonly #first: Slot = { index: 0, tokens: new Set() };
  readonly #slots = [this.#first];
  readonly #budget: SharedBudget;
  #clients: ProxyClients | undefined;
  #isClosed = false;

  constructor(deps: ProxyDeps) {
    this.#deps = deps;
    this.#budget = createBudget(deps.maxConnections, deps.threads);
    for (let index = 1; index < deps.threads; index++)
      this.#slots.push({ index, tokens: new Set() });
  }

  serve(clients: ProxyClients): void {
    this.#clients = clients;
  }

  createAuthority = async (project: string | undefined) =>
    this.#start(this.#first).createAuthority(project);

  async refresh(guestId?: string): Promise<void> {
    // A sandbox has two guests during a rollback.
    const calls = [...this.#filters].flatMap(([token, filter]) =>
      guestId !== undefined && filter.guestId === guestId
        ? this.#start(filter.slot).refresh(token)
        : [],
    );
    await Promise.all(calls.length > 0 ? calls : [this.#start(this.#first).refresh("")]);
  }

  async check(guestId: string, request: CheckedRequest): Promise<RequestCheck> {
    const policy = await this.#clients?.findPolicy(guestId);
    if (policy === undefined) throw new AppError("sandbox_not_found");
    const node = this.#deps.nodeNetwork.current();
    const { subnet } =
      [...this.#filters.values()].find((filter) => filter.guestId === guestId) ?? node;
    return this.#start(this.#first).check({ ...policy, node, subnet }, request);
  }

  assign(token: string, guestId: string): void {
    const filter = this.#filters.get(token);
    if (filter === undefined) return;
    filter.guestId = guestId;
    // The thread may still have the policy of a guest without an id.
    filter.slot.thread?.remote.refresh.notify(token);
  }

  watchPort(token: string, onPort: (port: number) => void, subnet?: string): () => void {
    const slot = this.#chooseSlot();
    slot.tokens.add(token);
    this.#filters.set(token, { onPort, slot, subnet });
    setGuestCount(this.#budget, this.#filters.size);
    this.#add(slot, token);
    return () => {
      slot.tokens.delete(token);
      this.#filters.delete(token);
      setGuestCount(this.#budget, this.#filters.size);
      slot.thread?.remote.remove.notify(token);
    };
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all(this.#slots.map(async ({ thread }) => thread?.worker.terminate()));
  }

  /**
   * Takes the listening thread with the fewest guests. If that has any, one more thread starts for
   * later guests, so that no guest waits for it.
   */
  #chooseSlot(): Slot {
    const slot = this.#slots.reduce((best, slot) =>
      slot.thread?.isListening === true && slot.tokens.size < best.tokens.size ? slot : best,
    );
    const next = this.#slots.find(({ thread }) => thread?.isListening !== true);
    if (slot.tokens.size > 0 && next !== undefined && !this.#isClosed) this.#start(next);
    return slot;
  }

  /** A thread that fails is replaced, and then gets all tokens of its slot. */
  #add(slot: Slot, token: string): void {
    if (!this.#isClosed)
      this.#start(slot)
        .add(token)
        .then(
          (port) => this.#filters.get(token)?.onPort(port),
          () => undefined,
        );
  }

  #loadPolicy: MainMethods["loadPolicy"] = async (token, hasPolicy) => {
    const filter = this.#filters.get(token);
    const policy =
      filter?.guestId === undefined ? undefined : await this.#clients?.findPolicy(filter.guestId);
    const node = this.#deps.nodeNetwork.current();
    const subnet = filter?.subnet;
    if (policy !== undefined) return { ...policy, node, subnet };
    if (filter === undefined || hasPolicy) throw new AppError("sandbox_not_found");
    // The rules of such a guest are unknown here, so only the filter's addresses count.
    return {
      guestId: "",
      secrets: [],
      network: { allowOut: [], denyOut: [ALL_TRAFFIC] },
      node,
      subnet,
    };
  };

  #start(slot: Slot): Remote<ThreadMethods> {
    if (this.#isClosed) throw new AppError("daemon_draining");
    if (slot.thread !== undefined) return slot.thread.remote;
    const { clock, log, trust, entry = new URL("./proxy-thread.js", import.meta.url) } = this.#deps;
    const { worker, link, remote } = startThread<ThreadMethods>(entry, {
      name: "proxy",
      workerData: { trust, budget: this.#budget, index: slot.index },
      onError: (err) => log.error("the proxy could not report", { err }),
      toExitError: () => new AppError("driver_unavailable", "the proxy's thread has ended"),
    });
    worker.on("error", (err) => log.error("the proxy's thread has failed", { err }));
    worker.once("exit", () => {
      slot.thread = undefined;
      new ConnectionBudget(this.#budget, slot.index).clear();
      for (const token of slot.tokens) this.#filters.get(token)?.onPort(0);
      if (!this.#isClosed)
        clock.after(RESTART_MS, () => slot.tokens.forEach((token) => this.#add(slot, token)));
    });
    const own: MainMethods = {
      loadPolicy: this.#loadPolicy,
      onRequest: (...input) => this.#clients?.onRequest(...input),
      warn: (detail) => log.warn("the proxy has met an error", { detail }),
    };
    link.serve(own);
    const thread = { worker, remote, isListening: false };
    slot.thread = thread;
    thread.remote.refresh("").then(
      () => (thread.isListening = true),
      () => undefined,
    );
    return thread.remote;
  }
}
