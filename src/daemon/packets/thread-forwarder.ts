/**
 * The main thread's side of the packets' thread, which runs while this node has members of networks.
 * It keeps all settings, so a thread that fails is replaced at the next use.
 */
import type { Worker } from "node:worker_threads";
import {
  AppError,
  type Clock,
  type ForwarderClient,
  type Log,
  type PacketForwarder,
  type Random,
  type SwitchAddress,
  type SwitchPort,
} from "../../domain/index.ts";
import type { Remote } from "../../system/threads/remote.ts";
import { startThread } from "../../system/threads/linked-thread.ts";
import type { PortSettings } from "./forwarding.ts";
import { PacketBatches } from "./packet-batches.ts";
import type { MainMethods, ThreadMethods } from "./packet-thread.ts";

/** The thread ends after this time without a port. */
const IDLE_MS = 30_000;

interface ForwarderDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  /** The thread's compiled entry file. */
  readonly entry?: URL;
}

interface Thread {
  readonly worker: Worker;
  readonly remote: Remote<ThreadMethods>;
  readonly path: string;
  readonly listening: Promise<void>;
}

const ignore = (): void => undefined;

export class ThreadForwarder implements PacketForwarder {
  readonly #deps: ForwarderDeps;
  readonly #ports = new Map<string, PortSettings>();
  readonly #routes = new Map<string, ReadonlyMap<number, string>>();
  readonly #inbound = new PacketBatches(async (batch) => this.#start().remote.receive(batch));
  #held: readonly string[] = [];
  #client: ForwarderClient | undefined;
  #thread: Thread | undefined;
  #lastChange = Promise.resolve();
  #idle: { cancel(): void } | undefined;
  #isClosed = false;

  constructor(deps: ForwarderDeps) {
    this.#deps = deps;
  }

  serve(client: ForwarderClient): void {
    this.#client = client;
  }

  setPort(sandboxId: string, port: SwitchPort | undefined): void {
    const { token, version } = this.#ports.get(sandboxId) ?? {
      token: this.#deps.random.uuid(),
      version: new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT),
    };
    if (port === undefined) this.#ports.delete(sandboxId);
    else this.#ports.set(sandboxId, { ...port, token, version });
    this.#change((thread) => thread.setPort(sandboxId, this.#ports.get(sandboxId)));
    this.#idle?.cancel();
    if (this.#ports.size === 0 && this.#thread !== undefined)
      this.#idle = this.#deps.clock.after(IDLE_MS, () => void this.#stop());
  }

  setRoutes(networkId: string, nodeIds: ReadonlyMap<number, string>): void {
    if (nodeIds.size > 0) this.#routes.set(networkId, nodeIds);
    else if (!this.#routes.delete(networkId)) return;
    this.#change((thread) => thread.setRoutes(networkId, nodeIds));
  }

  setHeld(networkIds: readonly string[]): void {
    this.#held = networkIds;
    this.#change((thread) => thread.setHeld(networkIds));
  }

  dropWaiting = (sandboxId: string): void =>
    this.#change((thread) => thread.dropWaiting(sandboxId));
  settled = (): Promise<void> => this.#lastChange;

  async findAddress(sandboxId: string): Promise<SwitchAddress> {
    const port = this.#ports.get(sandboxId);
    if (port === undefined)
      throw new AppError("sandbox_not_found", `sandbox ${sandboxId} is in no network`);
    const { path, listening } = this.#start();
    await Promise.all([listening, this.#lastChange]);
    return { path, token: port.token, version: port.version };
  }

  receive(networkId: string, packet: Uint8Array): void {
    if (this.#ports.size > 0) this.#inbound.add("", networkId, packet);
  }

  close(): Promise<void> {
    this.#isClosed = true;
    this.#idle?.cancel();
    return this.#stop();
  }

  async #stop(): Promise<void> {
    const worker = this.#thread?.worker;
    this.#thread = undefined;
    await worker?.terminate();
  }

  #change(call: (remote: Remote<ThreadMethods>) => Promise<void>): void {
    if (this.#thread !== undefined) this.#lastChange = call(this.#thread.remote).catch(ignore);
  }

  #start(): Thread {
    if (this.#isClosed) throw new AppError("daemon_draining");
    if (this.#thread !== undefined) return this.#thread;
    const { random, log, entry = new URL("./packet-thread.js", import.meta.url) } = this.#deps;
    // An abstract socket needs no space on the disk, and leaves nothing behind.
    const path = `\0templatecenter-packets-${random.uuid()}`;
    const onError = (err: unknown) =>
      log.error("the thread of private networks has failed", { err });
    const { worker, link, remote } = startThread<ThreadMethods>(entry, {
      name: "packets",
      workerData: { path },
      onError,
      toExitError: () =>
        new AppError("driver_unavailable", "the thread of private networks has ended"),
    });
    worker.on("error", onError);
    worker.once("exit", () => {
      if (this.#thread?.worker === worker) this.#thread = undefined;
    });
    const own: MainMethods = {
      onWaiting: (sandboxId) => this.#client?.onWaiting(sandboxId),
      onOutbound: (batch) => {
        for (const packet of batch)
          this.#client?.onOutbound(packet.nodeId, packet.networkId, packet.packet);
      },
    };
    link.serve(own);
    this.#thread = { worker, remote, path, listening: remote.awaitListening() };
    this.#change((thread) => thread.setHeld(this.#held));
    for (const [networkId, nodeIds] of this.#routes)
      this.#change((thread) => thread.setRoutes(networkId, nodeIds));
    for (const [sandboxId, settings] of this.#ports)
      this.#change((thread) => thread.setPort(sandboxId, settings));
    return this.#thread;
  }
}
