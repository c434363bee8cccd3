/** The main thread's side of the proxy, whose thread starts when a guest first needs it. */
import { MessageChannel, Worker } from "node:worker_threads";
import {
  ALL_TRAFFIC,
  AppError,
  type Clock,
  type EgressProxy,
  type Log,
  type NodeNetworkSource,
  type ProxyClients,
} from "../../domain/index.ts";
import { type CallThread, connectThread } from "../host/thread-calls.ts";
import type { TrustPaths } from "../images/source/trust.ts";
import type { ProxyAddress } from "../runtime/network/node-rules.ts";
import type { MainMethods, ThreadMethods } from "./proxy-thread.ts";

const RESTART_MS = 1_000;

interface ProxyDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly nodeNetwork: NodeNetworkSource;
  readonly trust: TrustPaths;
}

export class ThreadProxy implements EgressProxy, ProxyAddress {
  readonly #deps: ProxyDeps;
  /** By token. Guests of templates and of the warm pool have no id. */
  readonly #filters = new Map<string, { onPort: (port: number) => void; guestId?: string }>();
  #clients: ProxyClients | undefined;
  #thread: { worker: Worker; call: CallThread<ThreadMethods> } | undefined;
  #isClosed = false;

  constructor(deps: ProxyDeps) {
    this.#deps = deps;
  }

  serve(clients: ProxyClients): void {
    this.#clients = clients;
  }

  createAuthority = async (project: string | undefined) =>
    this.#start()("createAuthority", project);

  async refresh(guestId?: string): Promise<void> {
    const call = this.#start();
    // A sandbox has two guests during a rollback.
    const tokens = [...this.#filters].flatMap(([token, filter]) =>
      guestId !== undefined && filter.guestId === guestId ? token : [],
    );
    await Promise.all((tokens.length > 0 ? tokens : [""]).map((token) => call("refresh", token)));
  }

  assign(token: string, guestId: string): void {
    const filter = this.#filters.get(token);
    if (filter === undefined) return;
    filter.guestId = guestId;
    // The thread may still have the policy of a guest without an id.
    this.#thread?.call("refresh", token).catch(() => undefined);
  }

  watchPort(token: string, onPort: (port: number) => void): () => void {
    this.#filters.set(token, { onPort });
    this.#add(token);
    return () => {
      this.#filters.delete(token);
      this.#thread?.call("remove", token).catch(() => undefined);
    };
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#thread?.worker.terminate();
  }

  /** A thread that fails is replaced, and then gets all tokens. */
  #add(token: string): void {
    if (!this.#isClosed)
      this.#start()("add", token).then(
        (port) => this.#filters.get(token)?.onPort(port),
        () => undefined,
      );
  }

  #loadPolicy: MainMethods["loadPolicy"] = async (token, hasPolicy) => {
    const filter = this.#filters.get(token);
    const policy =
      filter?.guestId === undefined ? undefined : await this.#clients?.findPolicy(filter.guestId);
    const node = this.#deps.nodeNetwork.current();
    if (policy !== undefined) return { ...policy, node };
    if (filter === undefined || hasPolicy) throw new AppError("sandbox_not_found");
    // The rules of a booting template are unknown here, so only the filter's addresses count.
    return { guestId: "", secrets: [], network: { allowOut: [], denyOut: [ALL_TRAFFIC] }, node };
  };

  #start(): CallThread<ThreadMethods> {
    if (this.#isClosed) throw new AppError("daemon_draining");
    if (this.#thread !== undefined) return this.#thread.call;
    const { clock, log, trust } = this.#deps;
    const { port1, port2: port } = new MessageChannel();
    const worker = new Worker(new URL("./proxy-thread.js", import.meta.url), {
      name: "proxy",
      execArgv: [],
      workerData: { port, trust },
      transferList: [port],
    });
    worker.on("error", (err) => log.error("the proxy's thread has failed", { err }));
    worker.once("exit", () => {
      this.#thread = undefined;
      port1.close();
      for (const { onPort } of this.#filters.values()) onPort(0);
      if (!this.#isClosed)
        clock.after(RESTART_MS, () => this.#filters.forEach((_filter, token) => this.#add(token)));
    });
    const own: MainMethods = {
      loadPolicy: this.#loadPolicy,
      onRequest: (...input) => this.#clients?.onRequest(...input),
      warn: (detail) => log.warn("the proxy has met an error", { detail }),
    };
    this.#thread = { worker, call: connectThread(port1, own) };
    return this.#thread.call;
  }
}
