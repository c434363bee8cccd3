/** Lets sandboxes and volumes outlive their node. Connects the parts of this folder. */
import {
  AppError,
  assertCapability,
  type EventService,
  type SandboxInfo,
} from "../../../domain/index.ts";
import { pack } from "../migration/chunk-packing.ts";
import { sandboxRecordId } from "../migration/move-subject.ts";
import type { RpcHandlers } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import { Copies } from "./copies.ts";
import { copyProtocol } from "./copy-rpc.ts";
import { CopyWorker } from "./copy-worker.ts";
import type { CopyDeps, DurabilityDeps } from "./deps.ts";
import { DurableSandboxes } from "./durable-sandboxes.ts";
import { DurableVolumes } from "./durable-volumes.ts";
import { HeldCopies } from "./held-copies.ts";
import type { CheckpointRef } from "./holder.ts";
import { LostSandboxes } from "./lost-sandboxes.ts";
import { LostVolumes } from "./lost-volumes.ts";
import { Outages } from "./outages.ts";
import { Polls } from "./polls.ts";
import { StaleCopies } from "./stale-copies.ts";
import { takeOverHere } from "./take-over.ts";
import { Takeovers } from "./takeovers.ts";

export class Durability {
  readonly copies: Copies;
  readonly takeovers: Takeovers;
  readonly worker: CopyWorker;
  readonly lostSandboxes: LostSandboxes;
  readonly lostVolumes: LostVolumes;
  readonly #deps: CopyDeps;
  readonly #held: HeldCopies;
  readonly #polls: Polls;
  #isStarted = false;

  constructor(given: DurabilityDeps, hub: Pick<EventService, "subscribe">) {
    this.#polls = new Polls(given);
    const handlers = this.#createHandlers();
    serveRpc(given.transport, copyProtocol, handlers);
    const client = createRpcClient(given, copyProtocol, handlers);
    const deps = (this.#deps = { ...given, client, outages: new Outages(given) });
    this.copies = new Copies(deps);
    this.takeovers = new Takeovers(deps);
    this.lostSandboxes = new LostSandboxes(deps, this.takeovers);
    this.lostVolumes = new LostVolumes(deps, this.takeovers);
    this.#held = new HeldCopies(deps);
    const worker = (this.worker = new CopyWorker(deps));
    const sandboxes = new DurableSandboxes(deps, this.copies);
    deps.sandboxes.handOver.durability.attach(sandboxes);
    const volumes = new DurableVolumes(deps, this.copies, worker);
    deps.volumes.copies.attach(volumes);
    for (const kind of [new StaleCopies(deps), sandboxes, volumes, this.#held, this.takeovers])
      worker.add(kind);
    deps.inventory.saved.onChange((recordId) => worker.wake(recordId));
    deps.nodes.onChange(() => deps.background(worker.pass(true)));
    hub.subscribe(({ type, data, node_id }) => {
      if (type !== "sandbox" || node_id !== undefined) return;
      volumes.follow(data as SandboxInfo);
      if (data["durable"] === true) worker.hurry(sandboxRecordId(data as SandboxInfo));
    });
  }

  /** Call this before the sandboxes are recovered. */
  load = (): Promise<void> => this.#held.load();

  /** Call this when the node knows its sandboxes and volumes, and then `worker.pass` regularly. */
  start(): void {
    this.#isStarted = true;
    this.worker.start();
    this.#deps.background(this.worker.pass());
  }

  #createHandlers(): RpcHandlers<typeof copyProtocol.methods> {
    const findSource = async (ref: CheckpointRef) =>
      this.copies.findSource(ref.checkpoint_id) ?? this.#started().open(ref);
    return {
      hold: ({ saved, from }) =>
        this.#polls.poll(`hold ${saved.checkpoint_id}`, async (options) =>
          this.#started().receive(saved, from, options),
        ),
      verify: (ref) =>
        this.#polls.poll(`verify ${ref.checkpoint_id}`, async () => this.#started().open(ref)),
      open: (ref) => ({ saved: this.#started().get(ref).saved }),
      manifest: async ({ digest, offset, ...ref }) =>
        pack(this.#deps.compress, await (await findSource(ref)).manifest(digest, offset)),
      chunks: async ({ digest, indexes, ...ref }) =>
        pack(this.#deps.compress, await (await findSource(ref)).chunks(digest, indexes)),
      collect: async ({ record_id }) => {
        await this.#started().run(record_id);
        return {};
      },
      takeOver: (order) =>
        this.#polls.poll(JSON.stringify(order), async (options) => {
          const held = this.#started();
          await this.#deps.starts.admit("sandboxes", () =>
            takeOverHere(this.#deps, held, order, options),
          );
        }),
    };
  }

  /** @throws AppError daemon_draining, catalog_unavailable, driver_unsupported */
  #started(): HeldCopies {
    const { closing, nodes, driver } = this.#deps;
    closing.throwIfAborted();
    if (!this.#isStarted) throw new AppError("catalog_unavailable", `${nodes.self} is starting`);
    assertCapability(driver, "move");
    return this.#held;
  }
}
