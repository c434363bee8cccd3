/**
 * Gives the nodes with equal versions one shared start of a template. One of them starts the guest,
 * and the others fetch its layers. A move between such nodes then sends only the sandbox's changes.
 */
import { z } from "zod";
import {
  AppError,
  type DriverSnapshot,
  type Frozen,
  type NodeFact,
  type PublishedVersions,
  type TemplateRecord,
  attemptAt,
  candidateOrder,
  errorText,
  frozenFor,
  frozenSchema,
  getArchitecture,
  getPreferredArchitecture,
  isAppError,
  isSameMachine,
  isUpgraded,
  misfit,
  nodeCapabilities,
  wantedGeneration,
  withTimeLimit,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc, type RpcClient } from "../rpc/rpc.ts";
import type { MadeReplica } from "./made-replicas.ts";
import type { SnapshotLayers } from "./snapshot-layers.ts";

export interface SharedBootDeps extends NodeDeps<
  "clock" | "catalog" | "records" | "transport" | "members" | "nodes" | "isolateGuests"
> {
  readonly snapshotLayers: Pick<SnapshotLayers, "offer">;
  readonly findReplica: (templateId: string) => MadeReplica | undefined;
}

interface FindOptions {
  readonly signal: AbortSignal;
  /** Called with the reason when this node has to boot although it has waited for another one. */
  readonly onBoot: (reason: string) => void;
}

const POLL_MS = 250;
/**
 * Longest waits for the node that boots: until it has the root filesystem, and until its guest is
 * ready. The first also ends the wait of two nodes that have chosen each other.
 */
const WAIT_MS = { start: 10_000, ready: 300_000 };
/** Each node that has the guest serves this many others at a time, so the holders multiply. */
const FAN_OUT = 8;
/** A node fetches out of turn after this time, because the nodes before it may be slow. */
const TURN_MS = 5_000;
/** For how long the nodes that ask get the same offer. */
const OFFER_MS = 10_000;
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
  return node.healthy && isUpgraded(node) && runsGuests && transfer && move;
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
  readonly #offers = new Map<string, Promise<Frozen>>();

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
    const { nodes, isolateGuests: is_isolated } = this.#deps;
    const { template_id, kind, on_demand } = template;
    const generation = wantedGeneration(template, nodes.self);
    // The first start of an on-demand template must not wait for another node.
    if (kind !== "template" || on_demand === true) return undefined;
    if (frozenFor(template, generation) !== undefined) return undefined;
    try {
      const holder = await this.#awaitHolder(template, generation, signal);
      if (holder === undefined) return undefined;
      const request = { template_id, generation, is_isolated };
      return { holder, frozen: await this.#request(holder, request, signal) };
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
    let queuedAt: number | undefined;
    for (let awaited = { id: "", since: 0 }; ; await this.#awaitNews(template, signal)) {
      const self = nodes.get(nodes.self);
      if (self === undefined || !canShare(self)) return undefined;
      // The versions by which nodes are compared are those of their preferred architecture.
      if (getPreferredArchitecture(self) !== getArchitecture(template.request)) return undefined;
      const alike = this.#listAlike(template, generation, self);
      // A replica may be older than its node's present versions.
      const holders = alike.flatMap(({ node_id: id, driver }) =>
        id !== nodes.self && phaseOn(id) === "READY" && fits(replicaOn(id) ?? {}, driver, self)
          ? id
          : [],
      );
      if (holders.length > 0) {
        const lacking = alike.filter(
          ({ node_id }) => !["READY", "FAILED"].includes(phaseOn(node_id) ?? ""),
        );
        const place = lacking.findIndex(({ node_id }) => node_id === nodes.self);
        queuedAt ??= clock.monotonic();
        if (place < FAN_OUT * holders.length || clock.monotonic() - queuedAt > TURN_MS)
          return holders[Math.max(0, place) % holders.length];
        continue;
      }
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
    throw new AppError("snapshot_failed", `${holder} has not offered its memory in time`);
  }

  /** Resolves when a replica of the template has changed, or after `POLL_MS`. */
  async #awaitNews({ template_id }: TemplateRecord, signal: AbortSignal): Promise<void> {
    const { catalog, clock } = this.#deps;
    const { promise: changed, resolve } = Promise.withResolvers<undefined>();
    const off = catalog.subscribe(
      ({ kind, id }) => kind === "replica" && id === template_id && resolve(undefined),
    );
    await withTimeLimit(changed, { clock, signal, ms: POLL_MS }).finally(off);
  }

  /**
   * @returns undefined while the files are being hashed
   * @throws AppError template_has_no_ready_replica, snapshot_incompatible, and as `SnapshotLayers.offer`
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
    const offer = this.#offer(replica.snapshot, { template_id, generation });
    return withTimeLimit(offer, { clock, ms: RESPONSE_MS });
  }

  /** The hashing continues when a request times out, so that the next request finds the result. */
  #offer(snapshot: DriverSnapshot, boot: Omit<ShareRequest, "is_isolated">): Promise<Frozen> {
    const { snapshotLayers, nodes, clock } = this.#deps;
    const known = this.#offers.get(snapshot.dir);
    if (known !== undefined) return known;
    const offer = snapshotLayers
      .offer(boot, snapshot, new AbortController().signal)
      .then((offered) => {
        if (offered !== undefined) return { ...offered.frozen, template_id: "" };
        throw new AppError("snapshot_incompatible", `the driver of ${nodes.self} has no layers`);
      });
    const forget = () => void this.#offers.delete(snapshot.dir);
    this.#offers.set(snapshot.dir, offer);
    offer.then(() => clock.after(OFFER_MS, forget), forget);
    return offer;
  }
}
