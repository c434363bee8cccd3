/**
 * Gives the nodes with equal versions one shared boot of a template. One of them boots the guest,
 * and publishes its snapshot as artifacts when another node asks; the others fetch these instead of
 * booting. A move between such nodes then sends only a memory layer.
 *
 * No template names the artifacts. Each record names its template in `base_of`, so it is in use
 * from its creation, and is collected when no node waits for it. Replicas keep links to the files.
 */
import { z } from "zod";
import {
  AppError,
  type DriverSnapshot,
  type Frozen,
  type NodeFact,
  type PublishedVersions,
  type RuntimeDriver,
  type SharedBoot,
  type TemplateRecord,
  attemptAt,
  candidateOrder,
  errorText,
  frozenArtifactId,
  frozenFor,
  frozenSchema,
  getArchitecture,
  getPreferredArchitecture,
  isAppError,
  isSameMachine,
  misfit,
  nodeCapabilities,
  wantedGeneration,
  withTimeLimit,
} from "../../../domain/index.ts";
import { publishFile, type PublisherDeps } from "../artifacts/publish-file.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc, type RpcClient } from "../rpc/rpc.ts";
import { describeFrozen } from "./describe-frozen.ts";
import { isPublished } from "./frozen-replicas.ts";
import type { MadeReplica } from "./made-replicas.ts";

export interface SharedBootDeps
  extends PublisherDeps, NodeDeps<"catalog" | "transport" | "members" | "nodes" | "isolateGuests"> {
  readonly driver: Pick<RuntimeDriver, "exportSnapshot">;
  readonly findReplica: (templateId: string) => MadeReplica | undefined;
}

interface FindOptions {
  readonly signal: AbortSignal;
  /** Called with the reason when this node has to boot although it has waited for another one. */
  readonly onBoot: (reason: string) => void;
}

const POLL_MS = 100;
/**
 * Longest waits for the node that boots: until it has the root filesystem, and until its guest is
 * ready. The first also ends the wait of two nodes that have chosen each other.
 */
const WAIT_MS = { start: 10_000, ready: 300_000 };
/** Time for the holder's facts to arrive after its response. */
const GOSSIP_MS = 5_000;
/** The holder responds within this time, also while it is hashing. It is then asked again. */
const RESPONSE_MS = 1_000;
/** Requests without a response, after which this node boots. */
const MAX_UNANSWERED = 2;

const requestSchema = z.object({
  template_id: z.string().max(256),
  generation: z.int().nonnegative(),
  is_isolated: z.boolean(),
});

type ShareRequest = z.infer<typeof requestSchema>;

interface Publication {
  readonly work: Promise<Frozen>;
  /** Present when the work is done. */
  frozen?: Frozen;
}

const sharedBootProtocol = defineProtocol({
  id: "base",
  subject: "a request for a template's memory",
  methods: {
    share: {
      request: requestSchema,
      response: z.object({ frozen: frozenSchema.optional() }),
      timeoutMs: RESPONSE_MS + 3_000,
    },
  },
});

function canShare(node: NodeFact): boolean {
  const { runsGuests, transfer, move } = nodeCapabilities(node);
  return node.healthy && runsGuests && transfer && move;
}

/** Another kernel or processor could be resumed too, but the node's operator has chosen its own. */
const fits = (guest: PublishedVersions, driver: string, host: NodeFact): boolean =>
  misfit({ ...guest, driver }, host) === undefined &&
  guest.kernel_version === host.kernel_version &&
  isSameMachine(guest.versions_extra, host.versions_extra);

export class SharedBoots {
  readonly #deps: SharedBootDeps;
  readonly #client: RpcClient<typeof sharedBootProtocol.methods>;
  /** By the folder of the replica. */
  readonly #publications = new Map<string, Publication>();

  constructor(deps: SharedBootDeps) {
    this.#deps = deps;
    const handlers = {
      share: async (request: ShareRequest) => ({ frozen: await this.#share(request) }),
    };
    serveRpc(deps.transport, sharedBootProtocol, handlers);
    this.#client = createRpcClient(deps, sharedBootProtocol, handlers);
  }

  /**
   * Waits for another node's memory, unless this node is the one to boot.
   * @returns undefined if this node has to boot
   * @throws the signal's reason
   */
  async find(
    template: TemplateRecord,
    { signal, onBoot }: FindOptions,
  ): Promise<{ readonly holder: string; readonly frozen: Frozen } | undefined> {
    const { records, nodes, isolateGuests: is_isolated } = this.#deps;
    const { template_id, kind, on_demand } = template;
    const generation = wantedGeneration(template, nodes.self);
    // The first start of an on-demand template must not wait for another node.
    if (kind !== "template" || on_demand === true) return undefined;
    if (frozenFor(template, generation) !== undefined) return undefined;
    try {
      const holder = await this.#awaitHolder(template, generation, signal);
      if (holder === undefined) return undefined;
      const request = { template_id, generation, is_isolated };
      const frozen = await this.#request(holder, request, signal);
      await Promise.all(frozen.files.map((file) => records.read("artifact", file.artifact_id)));
      await this.#awaitHoldings(holder, frozen, signal);
      return { holder, frozen };
    } catch (error) {
      signal.throwIfAborted();
      onBoot(errorText(error));
      return undefined;
    }
  }

  /** Lists the nodes that make the same replica as this one, in the order in which they boot. */
  #listAlike(template: TemplateRecord, generation: number, self: NodeFact): NodeFact[] {
    const { nodes, records } = this.#deps;
    // The node that has built the image has it first.
    const builder = records.get("artifact", template.artifact_id ?? "")?.built_on;
    return candidateOrder(template.template_id, template.desired_nodes)
      .toSorted((a, b) => Number(b === builder) - Number(a === builder))
      .filter((id) => wantedGeneration(template, id) === generation)
      .flatMap((id) => nodes.get(id) ?? [])
      .filter((node) => canShare(node) && fits(node, node.driver, self));
  }

  /** @throws AppError if the node that boots has failed, or takes too long */
  async #awaitHolder(template: TemplateRecord, generation: number, signal: AbortSignal) {
    const { catalog, nodes, clock } = this.#deps;
    const replicaOn = (id: string) => catalog.get(id, "replica", template.template_id)?.value;
    const phaseOn = (id: string) => attemptAt(replicaOn(id), generation)?.phase;
    for (let awaited = { id: "", since: 0 }; ; await clock.sleep(POLL_MS, { signal })) {
      const self = nodes.get(nodes.self);
      if (self === undefined || !canShare(self)) return undefined;
      // The versions by which nodes are compared are those of their preferred architecture.
      if (getPreferredArchitecture(self) !== getArchitecture(template.request)) return undefined;
      const alike = this.#listAlike(template, generation, self);
      // A replica may be older than its node's present versions.
      const holder = alike.find(
        ({ node_id: id, driver }) =>
          id !== nodes.self && phaseOn(id) === "READY" && fits(replicaOn(id) ?? {}, driver, self),
      );
      if (holder !== undefined) return holder.node_id;
      const id = alike[0]?.node_id ?? nodes.self;
      const phase = phaseOn(id);
      if (id === nodes.self || phase === "READY") return undefined;
      if (phase === "FAILED") throw new AppError("snapshot_failed", `the boot on ${id} has failed`);
      if (awaited.id !== id) awaited = { id, since: clock.monotonic() };
      const hasStarted = phase === "DISTRIBUTED" || phase === "SNAPSHOTTING";
      if (clock.monotonic() - awaited.since > WAIT_MS[hasStarted ? "ready" : "start"]) {
        throw new AppError("snapshot_failed", `${id} has not booted it in time`);
      }
    }
  }

  /** @throws AppError peer_unreachable, snapshot_failed, and as `#share` */
  async #request(holder: string, request: ShareRequest, signal: AbortSignal): Promise<Frozen> {
    const { clock } = this.#deps;
    const end = clock.monotonic() + WAIT_MS.ready;
    for (let unanswered = 0; clock.monotonic() < end;) {
      try {
        const { frozen } = await this.#client.call(holder, "share", request, { signal });
        if (frozen !== undefined) return frozen;
      } catch (error) {
        if (!isAppError(error, "peer_unreachable") || ++unanswered === MAX_UNANSWERED) throw error;
      }
    }
    throw new AppError("snapshot_failed", `${holder} has not published its memory in time`);
  }

  /** A fetch fails at once for a file that no node is known to hold. */
  async #awaitHoldings(holder: string, { files }: Frozen, signal: AbortSignal): Promise<void> {
    const { catalog, clock } = this.#deps;
    const isKnown = () => files.every((file) => catalog.get(holder, "holding", file.artifact_id));
    for (let ms = 0; !isKnown() && ms < GOSSIP_MS; ms += POLL_MS) {
      await clock.sleep(POLL_MS, { signal });
    }
  }

  /**
   * @returns undefined while the files are being published
   * @throws AppError template_has_no_ready_replica, snapshot_incompatible, snapshot_failed,
   *   no_quorum
   */
  async #share({ is_isolated, ...boot }: ShareRequest): Promise<Frozen | undefined> {
    const { nodes, findReplica, isolateGuests, clock } = this.#deps;
    const { template_id, generation } = boot;
    const replica = findReplica(template_id);
    if (replica?.generation !== generation || replica.snapshot.snapshotId !== undefined) {
      const what = `${nodes.self} has no replica of generation ${generation}`;
      throw new AppError("template_has_no_ready_replica", what);
    }
    if (is_isolated !== isolateGuests) {
      const what = `${nodes.self} boots guests ${isolateGuests ? "without" : "with"} a network`;
      throw new AppError("snapshot_incompatible", what);
    }
    const { work } = this.#findPublication(replica.snapshot, { template_id, generation });
    return withTimeLimit(work, { clock, ms: RESPONSE_MS });
  }

  /** Begins to publish the snapshot, unless that is under way or its artifacts still exist. */
  #findPublication(snapshot: DriverSnapshot, boot: SharedBoot): Publication {
    for (const [dir, { frozen }] of this.#publications) {
      if (frozen !== undefined && !isPublished(this.#deps, frozen)) this.#publications.delete(dir);
    }
    const known = this.#publications.get(snapshot.dir);
    if (known !== undefined) return known;
    const publication: Publication = { work: this.#publish(snapshot, boot) };
    this.#publications.set(snapshot.dir, publication);
    publication.work.then(
      (frozen) => (publication.frozen = frozen),
      () => this.#publications.delete(snapshot.dir),
    );
    return publication;
  }

  async #publish(snapshot: DriverSnapshot, base_of: SharedBoot): Promise<Frozen> {
    const { driver, random } = this.#deps;
    const exported = await driver.exportSnapshot(snapshot, {});
    try {
      // The artifacts of an earlier request may be in the middle of their removal.
      const prefix = `${base_of.template_id}.${random.uuid().slice(0, 8)}`;
      const files = exported.files.map((file) => ({
        ...file,
        artifact_id: frozenArtifactId(prefix, file.name),
      }));
      for (const file of files) {
        const { artifact_id } = file;
        const about = { artifact_id, build_key: `frozen:${artifact_id}`, base_of };
        await publishFile(this.#deps, file, about, { made_from: "template" });
      }
      const of = { generation: base_of.generation, templateId: "" };
      return describeFrozen(snapshot, of, exported.description, files);
    } finally {
      await exported.release?.();
    }
  }
}
