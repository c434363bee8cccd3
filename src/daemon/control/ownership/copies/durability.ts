/** Lets sandboxes and volumes outlive their node. Connects the parts of this folder. */
import {
  AppError,
  assertCapability,
  type EventService,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import type { ScrubbedFile } from "../../content/content-scrub.ts";
import { sandboxRecordId } from "../moves/move-subject.ts";
import type { RpcHandlers } from "../../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../../rpc/rpc.ts";
import {
  NOT_YET,
  RETRY,
  type WorkKind,
  type WorkQueue,
} from "../../../../system/work/work-queue.ts";
import { stopAll } from "../../../../system/work/work-queues.ts";
import { AbsentDeletions } from "./absent-deletions.ts";
import { Copies } from "./copies.ts";
import { copyProtocol } from "./copy-rpc.ts";
import { createDeletionCheck } from "./deletion-check.ts";
import type { CopyDeps, DurabilityDeps } from "./deps.ts";
import { DurableSandboxes } from "./durable-sandboxes.ts";
import { DurableVolumes } from "./durable-volumes.ts";
import { HeldCopies } from "./held-copies.ts";
import type { CheckpointRef, SavedCheckpoint } from "./holder.ts";
import { LostSandboxes } from "./lost-sandboxes.ts";
import { LostVolumes } from "./lost-volumes.ts";
import { NameConflicts } from "./name-conflicts.ts";
import { Outages } from "./outages.ts";
import { findSubjectProject } from "./own-subjects.ts";
import { Polls } from "../../transfer/polls.ts";
import { StaleCopies } from "./stale-copies.ts";
import { takeOverHere } from "./take-over.ts";
import { Takeovers } from "./takeovers.ts";
import { serveChunks } from "../../transfer/transfer-rpc.ts";
import { forgetHolder } from "./holder-records.ts";

export class Durability {
  readonly sandboxHooks: DurableSandboxes;
  readonly volumeHooks: DurableVolumes;
  readonly copies: Copies;
  readonly takeovers: Takeovers;
  readonly lostSandboxes: LostSandboxes;
  readonly lostVolumes: LostVolumes;
  readonly absentDeletions: AbsentDeletions;
  /** Reports whether the sandbox was deleted in this node's absence, and is about to be removed. */
  readonly wasDeleted: (info: SandboxInfo) => Promise<boolean>;
  /** Resolves when the daemon has learned what has changed before its start. */
  readonly awaitChanges: () => Promise<void>;
  readonly #deps: CopyDeps;
  readonly #held: HeldCopies;
  readonly #polls: Polls;
  readonly #queues: WorkQueue[];
  #isStarted = false;

  constructor(given: DurabilityDeps, hub: Pick<EventService, "subscribe">) {
    this.#polls = new Polls(given);
    const handlers = this.#createHandlers(given);
    serveRpc(given.transport, copyProtocol, handlers);
    const client = createRpcClient(given, copyProtocol, handlers);
    const deps = (this.#deps = { ...given, client, outages: new Outages(given) });
    this.copies = new Copies(deps);
    this.takeovers = new Takeovers(deps);
    this.lostSandboxes = new LostSandboxes(deps, this.takeovers);
    this.lostVolumes = new LostVolumes(deps, this.takeovers);
    this.absentDeletions = new AbsentDeletions(deps);
    const check = createDeletionCheck(deps);
    this.wasDeleted = check.wasDeleted;
    this.awaitChanges = check.awaitChanges;
    this.#held = new HeldCopies(deps);
    const hurry = (recordId: string) => {
      // A run causes events about its own subject. Those must not shorten the back-off after its
      // failure.
      for (const queue of this.#queues) if (!queue.running(recordId)) queue.hurry(recordId);
    };
    const sandboxes = new DurableSandboxes(deps, this.copies);
    this.sandboxHooks = sandboxes;
    const volumes = new DurableVolumes(deps, this.copies, hurry);
    this.volumeHooks = volumes;
    const kinds = [new StaleCopies(deps), sandboxes, volumes, this.#held, this.takeovers];
    this.#queues = kinds.map((kind) => this.#createQueue(kind));
    this.#queues.push(new NameConflicts(deps, this.copies).queue);
    hub.subscribe(({ type, data, node_id }) => {
      if (type !== "sandbox" || node_id !== undefined) return;
      volumes.follow(data as SandboxInfo);
      if (data["durable"] === true) hurry(sandboxRecordId(data as SandboxInfo));
    });
  }

  /** Call this before the sandboxes are recovered. */
  load = (): Promise<void> => this.#held.load();

  /** Lists the files of the held checkpoints. While its owner is down, a damaged copy stays. */
  listLinks(): Iterable<ScrubbedFile> {
    const { inventory, outages, nodes } = this.#deps;
    return this.#held.listLinks(async (ref) => {
      if (outages.isUp(inventory.saved.get(ref.record_id)?.node_id ?? ""))
        await forgetHolder(this.#deps.records, ref, nodes.self);
    });
  }

  /** Lists the checkpoints that this node holds. */
  listHeld = (): SavedCheckpoint[] => this.#held.listSaved();

  replaceHolder: HeldCopies["replaceHolder"] = (...input) =>
    this.#started().replaceHolder(...input);

  /** Call this when the node knows its sandboxes and volumes. */
  start(): void {
    this.#isStarted = true;
    for (const queue of this.#queues) queue.start();
  }

  /** Resolves when the runs have ended, which `closing` aborts. */
  stop = (): Promise<void> => stopAll(this.#queues);

  /** Each kind has its own queue of owner records, so that long transfers delay no other work. */
  #createQueue(kind: Required<Pick<WorkKind, "name" | "list" | "isDue" | "run">>): WorkQueue {
    const { queues, inventory, nodes } = this.#deps;
    const queue = queues.create({
      name: kind.name,
      resyncMs: 5_000,
      concurrency: 4,
      findProject: (recordId) => findSubjectProject(inventory, recordId),
      retry: RETRY.bulk,
      list: () => [...kind.list()],
      isDue: (recordId) => kind.isDue(recordId),
      async run(recordId, signal) {
        await kind.run(recordId, signal);
        // Work that has succeeded and is still due waits before its next run, which prevents a busy
        // loop.
        return kind.isDue(recordId) ? NOT_YET : undefined;
      },
    });
    inventory.saved.onChange((recordId) => queue.add(recordId));
    nodes.onChange(() => queue.hurryAll());
    return queue;
  }

  #createHandlers(deps: DurabilityDeps): RpcHandlers<typeof copyProtocol.methods> {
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
      ...serveChunks(deps, findSource),
      collect: async ({ record_id }) => {
        await this.#started().run(record_id);
        return {};
      },
      deleted: async (notice) => {
        await this.absentDeletions.hear(notice);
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
