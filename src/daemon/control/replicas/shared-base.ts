/**
 * Gives all nodes with the same versions one memory for a template. One of them boots the guest and
 * publishes its snapshot on request; the others fetch that instead of booting. Their sandboxes then
 * have the same base, so a move sends only a layer.
 */
import { z } from "zod";
import {
  AppError,
  attemptAt,
  errorText,
  frozenArtifactId,
  KeyedLock,
  misfit,
  nodeCapabilities,
  wantedGeneration,
  type Catalog,
  type DriverSnapshot,
  type Frozen,
  type Log,
  type NodeFact,
  type RuntimeDriver,
  type TemplateRecord,
} from "../../../domain/index.ts";
import { publishFile, type PublisherDeps } from "../artifacts/publish-file.ts";
import type { Nodes } from "../records/nodes.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc, type RpcClient, type RpcDeps } from "../rpc/rpc.ts";
import { describeFrozen } from "./frozen-replicas.ts";
import type { MadeReplica } from "./made-replicas.ts";

export interface SharedBaseDeps extends RpcDeps, PublisherDeps {
  readonly catalog: Pick<Catalog, "get">;
  readonly nodes: Pick<Nodes, "get" | "self">;
  readonly driver: Pick<RuntimeDriver, "exportSnapshot">;
  readonly made: (templateId: string) => MadeReplica | undefined;
  readonly log: Log;
}

const POLL_MS = 100;
/**
 * Longest waits for the node that boots: until it has the root filesystem, and until its guest is
 * ready. The first also ends the wait of two nodes that have chosen each other.
 */
const WAIT_MS = { start: 10_000, ready: 300_000 };

const baseProtocol = defineProtocol({
  id: "base",
  subject: "a request for a template's memory",
  methods: {
    share: {
      request: z.object({ template_id: z.string().max(256), generation: z.int().nonnegative() }),
      response: z.object({}),
      timeoutMs: 120_000,
    },
  },
});

function canShare(node: NodeFact): boolean {
  const { runsGuests, transfer, move } = nodeCapabilities(node);
  return runsGuests && transfer && move;
}

/** Another kernel could be resumed too, but the node's owner has chosen its own. */
const isAlike = (one: NodeFact, other: NodeFact): boolean =>
  misfit(one, other) === undefined && one.kernel_version === other.kernel_version;

export class SharedBases {
  readonly #deps: SharedBaseDeps;
  readonly #client: RpcClient<typeof baseProtocol.methods>;
  readonly #publishing = new KeyedLock();

  constructor(deps: SharedBaseDeps) {
    this.#deps = deps;
    const handlers = {
      share: async ({ template_id, generation }: { template_id: string; generation: number }) => {
        await this.#publishing.run(template_id, () => this.#publish(template_id, generation));
        return {};
      },
    };
    serveRpc(deps.transport, baseProtocol, handlers);
    this.#client = createRpcClient(deps, baseProtocol, handlers);
  }

  /**
   * Waits for another node's memory, unless this node is the one to boot.
   * @returns the template, with `frozen` if there are files to fetch
   * @throws the signal's reason
   */
  async find(template: TemplateRecord, signal: AbortSignal): Promise<TemplateRecord> {
    const { records, nodes, log } = this.#deps;
    const { template_id, kind, frozen, on_demand } = template;
    // The first start of an on-demand template must not wait for a whole memory.
    if (kind !== "template" || frozen !== undefined || on_demand === true) return template;
    const generation = wantedGeneration(template, nodes.self);
    try {
      const holder = await this.#awaitHolder(template, generation, signal);
      if (holder === undefined) return template;
      await this.#client.call(holder, "share", { template_id, generation }, { signal });
      const shared = (await records.read("template", template_id))?.frozen;
      if (shared === undefined) return template;
      await Promise.all(shared.files.map((file) => records.read("artifact", file.artifact_id)));
      await this.#awaitHoldings(holder, shared, signal);
      return { ...template, frozen: shared };
    } catch (error) {
      signal.throwIfAborted();
      log.warn("another node's memory is not available", { template_id, why: errorText(error) });
      return template;
    }
  }

  /** Lists the nodes that make the same replica as this one, itself included. */
  #listAlike(template: TemplateRecord, generation: number): string[] {
    const { nodes } = this.#deps;
    const self = nodes.get(nodes.self);
    if (self === undefined || !canShare(self)) return [];
    return template.desired_nodes.toSorted().filter((id) => {
      const node = nodes.get(id);
      const isFit = node?.healthy === true && canShare(node) && isAlike(node, self);
      return isFit && wantedGeneration(template, id) === generation;
    });
  }

  async #awaitHolder(template: TemplateRecord, generation: number, signal: AbortSignal) {
    const { catalog, records, nodes, clock } = this.#deps;
    const phaseOn = (node: string) =>
      attemptAt(catalog.get(node, "replica", template.template_id)?.value, generation)?.phase;
    // The node that has built the image has it first.
    const builder = records.get("artifact", template.artifact_id ?? "")?.built_on;
    for (const began = clock.monotonic(); ; await clock.sleep(POLL_MS, { signal })) {
      const alike = this.#listAlike(template, generation);
      const holder = alike.find((node) => node !== nodes.self && phaseOn(node) === "READY");
      if (holder !== undefined) return holder;
      const booter = alike.find((node) => node === builder) ?? alike[0] ?? nodes.self;
      const phase = phaseOn(booter);
      if (booter === nodes.self || phase === "FAILED") return undefined;
      const hasStarted = phase === "DISTRIBUTED" || phase === "SNAPSHOTTING";
      if (clock.monotonic() - began > WAIT_MS[hasStarted ? "ready" : "start"]) return undefined;
    }
  }

  /** A fetch fails at once for a file that no node is known to hold. */
  async #awaitHoldings(holder: string, { files }: Frozen, signal: AbortSignal): Promise<void> {
    const { catalog, clock } = this.#deps;
    const isKnown = () => files.every((file) => catalog.get(holder, "holding", file.artifact_id));
    for (let ms = 0; !isKnown() && ms < WAIT_MS.start; ms += POLL_MS) {
      await clock.sleep(POLL_MS, { signal });
    }
  }

  /** @throws AppError template_has_no_ready_replica, snapshot_failed, no_quorum */
  async #publish(id: string, generation: number): Promise<void> {
    const { records, made } = this.#deps;
    const template = await records.read("template", id);
    if (template?.frozen !== undefined) return;
    const replica = made(id);
    if (template === undefined || replica?.generation !== generation) {
      throw new AppError("template_has_no_ready_replica", `${id} has no such replica here`);
    }
    const frozen = await this.#publishFiles(replica.snapshot, generation);
    // Files that no record names are collected.
    await records.update("template", id, (now) => {
      const isSame = now?.artifact_id === template.artifact_id && now?.status !== "DELETING";
      return isSame && now !== undefined && now.frozen === undefined
        ? { ...now, frozen }
        : undefined;
    });
  }

  async #publishFiles(snapshot: DriverSnapshot, generation: number): Promise<Frozen> {
    const { driver, random } = this.#deps;
    const exported = await driver.exportSnapshot(snapshot, {});
    try {
      // Two nodes may publish different memories at once.
      const prefix = `${snapshot.templateId}.${random.uuid().slice(0, 8)}`;
      const files = exported.files.map((file) => ({
        ...file,
        artifact_id: frozenArtifactId(prefix, file.name),
      }));
      for (const file of files) {
        const about = { artifact_id: file.artifact_id, build_key: `frozen:${file.artifact_id}` };
        await publishFile(this.#deps, file, about, { made_from: "template" });
      }
      return describeFrozen(snapshot, { generation, templateId: "" }, exported.description, files);
    } finally {
      await exported.release?.();
    }
  }
}
