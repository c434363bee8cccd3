/**
 * Requests to other nodes about their sandboxes and volumes. A claim of a name travels in the
 * request that looks for the name.
 */
import { z } from "zod";
import {
  AppError,
  LIMITS,
  SANDBOX_STATUSES,
  type SandboxFilter,
  type SandboxInfo,
  type SandboxPage,
  type SandboxSummary,
  type SummaryFilter,
  type VolumeInfo,
  architectureField,
  firstOfPage,
  listNeededVolumes,
  qualifiedName,
  sandboxSchema,
  sandboxSummarySchema,
  selectSandboxes,
  templateScope,
  volumeSchema,
  whyBoundToNode,
} from "../../../../domain/index.ts";
import { defineProtocol, type RpcRequest } from "../../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../../rpc/rpc.ts";
import type { Nodes } from "../../records/nodes.ts";
import type { Records } from "../../records/records.ts";
import { claimantSchema, type ClaimOptions, type Claimant } from "../../inventory/claims.ts";
import type { FactBatches } from "../../inventory/fact-batches.ts";
import {
  createInventoryClaims,
  type InventoryClaimDeps,
} from "../../inventory/inventory-claims.ts";
import type { Inventory } from "../../inventory/inventory.ts";
import { trackReportedIds } from "../../inventory/reported-ids.ts";
import {
  findInCluster,
  type FoundOnNode,
  type FoundSandbox,
  type SandboxLocation,
} from "./cluster-find.ts";
import { listCluster, listSummaries } from "./cluster-list.ts";
import { listOwn } from "./own-list.ts";
import type { Sandboxes } from "../sandboxes.ts";
import type { SignedFile } from "../access/signed-files.ts";

const word = z.string().max(1_024);
/** The response to a claim, and to a search for a sandbox that the node lacks. */
const holders = z.array(claimantSchema).optional();

const MAX_HOPS = 3;

/** A page must fit into a frame, also with three bytes for each character. */
const MAX_PAGE_CHARACTERS = 2 * 1024 * 1024;

export const sandboxProtocol = defineProtocol({
  id: "sandboxes",
  subject: "a question about sandboxes",
  methods: {
    find: {
      request: z.object({ sandbox: word, claim: z.array(word).max(8).optional() }),
      response: z.looseObject({
        found: z
          .object({
            sandbox_id: z.string(),
            is_ended: z.boolean(),
            move_count: z.number().optional(),
          })
          .optional(),
        /** The node to which the sandbox has just moved. */
        moved_to: z.string().optional(),
        holders,
      }),
    },
    volumes: {
      request: z.object({
        name: word.optional(),
        claim: z.boolean().optional(),
        /** A sandbox that is about to use the named volume. */
        user: sandboxSummarySchema.optional(),
        project: word.optional(),
      }),
      response: z.looseObject({ volumes: z.array(volumeSchema), holders }),
    },
    signed: {
      request: z.object({
        path: z.string().max(16_384),
        user: word,
        operation: z.enum(["read", "write"]),
        expires: word.optional(),
        signature: word,
      }),
      response: z.looseObject({ sandbox_id: z.string().optional() }),
    },
    list: {
      request: z.object({
        filter: z.looseObject({
          all: z.boolean().optional(),
          statuses: z.array(z.enum(SANDBOX_STATUSES)).optional(),
          labels: z.array(z.string().max(8_192)).max(1_000).optional(),
          owner: z.string().max(512).optional(),
          template: word.optional(),
          name: word.optional(),
          ids: z.array(word).max(LIMITS.pageMax).optional(),
          started_after: word.optional(),
          oldest_first: z.boolean().optional(),
          limit: z.number().int().positive().optional(),
          next_token: word.optional(),
          until: word.optional(),
          project: word.optional(),
        }),
        /** Only sandboxes that need this volume, or without a key any volume. */
        needing: z.object({ key: word.optional() }).optional(),
      }),
      response: z.looseObject({ items: z.array(sandboxSchema), next_token: z.string().optional() }),
    },
  },
});

export interface SandboxRpc {
  /** Finds a sandbox of any node. @throws AppError name_ambiguous */
  find(reference: string): Promise<FoundSandbox>;
  /**
   * Runs a start if no sandbox of the cluster has any of the keys.
   * @throws AppError sandbox_already_exists, sandbox_unavailable
   */
  claimSandbox<T>(
    keys: readonly string[],
    start: () => Promise<T>,
    options?: ClaimOptions,
  ): Promise<T>;
  /** @throws AppError volume_already_exists, volume_busy */
  claimVolume<T>(key: string, create: () => Promise<T>, options?: ClaimOptions): Promise<T>;
  /** Lists the sandboxes of all nodes. @throws AppError invalid_request */
  list(filter: SandboxFilter): Promise<SandboxPage>;
  /** Lists the sandboxes of this node. @throws AppError invalid_request */
  listOwn(filter: SandboxFilter): SandboxPage;
  listSummaries(filter: SummaryFilter): readonly SandboxSummary[];
  /** Finds the sandbox of another node with whose token the request was signed. */
  findSigner(signed: SignedFile): Promise<SandboxLocation | undefined>;
  /** Lists the volumes of another node. @throws AppError peer_unreachable, wire_invalid */
  volumes(
    nodeId: string,
    key?: string,
    user?: SandboxSummary,
    project?: string,
  ): Promise<readonly VolumeInfo[]>;
  /** Lists at least those sandboxes of another node that need the volume, or any volume. */
  listNeeding(nodeId: string, key?: string): Promise<SandboxInfo[]>;
  stop(): Promise<void>;
}

export interface SandboxRpcDeps extends InventoryClaimDeps {
  readonly factBatches: Pick<FactBatches, "publishKeys">;
  readonly nodes: Pick<Nodes, "get" | "all">;
  readonly records: Pick<Records, "get">;
  readonly sandboxes: Pick<
    Sandboxes,
    "list" | "listByVolume" | "startingIds" | "ended" | "find" | "findEnded" | "findSigner" | "gate"
  >;
  readonly inventory: Inventory;
  readonly ownVolumes: (
    key?: string,
    user?: SandboxSummary,
    project?: string,
  ) => Promise<readonly VolumeInfo[]>;
}

/** Shortens a page of sandboxes with large labels. The reader follows its token. */
function fitIntoFrame(page: SandboxPage): SandboxPage {
  let characters = 0;
  const first = page.items.findIndex(
    (sandbox) => (characters += JSON.stringify(sandbox).length) > MAX_PAGE_CHARACTERS,
  );
  return first < 0 ? page : firstOfPage(page, Math.max(1, first));
}

export function createSandboxRpc(deps: SandboxRpcDeps): SandboxRpc {
  const { transport, members, nodes, sandboxes, inventory } = deps;
  /** A node that is starting does not know its sandboxes yet. The others use its inventory. */
  const assertStarted = (): void => {
    if (!inventory.isStarted) throw new AppError("peer_unreachable", `${members.self} is starting`);
  };
  const claims = createInventoryClaims(deps, assertStarted);
  const wasReported = trackReportedIds(inventory);
  const whyBound = (sandbox: SandboxSummary): string | undefined => {
    const template = deps.records.get("template", sandbox.template_id);
    return whyBoundToNode(
      { ...sandbox, ...architectureField(template?.request) },
      templateScope(template),
      () => nodes.all(),
    );
  };

  const ownPage = (filter: SandboxFilter): SandboxPage => listOwn(deps, filter);
  const findHere = async (key: string) => {
    let live = sandboxes.find(key);
    if (live === undefined) {
      // While a sandbox changes its node, there is a moment in which neither node lists it.
      (await sandboxes.gate.enter(key))();
      live = sandboxes.find(key);
    }
    const moved_to = live === undefined ? sandboxes.gate.movedTo(key) : undefined;
    const found = live ?? sandboxes.findEnded(key);
    if (found === undefined) return { moved_to, holders: claims.sandboxes.list(key) };
    const { sandbox_id, move_count } = found;
    return { moved_to, found: { sandbox_id, is_ended: live === undefined, move_count } };
  };
  const toNode = (peer: string): string => members.findNode(peer) ?? peer;
  serveRpc(transport, sandboxProtocol, {
    async find({ sandbox, claim }, peer) {
      assertStarted();
      if (claim === undefined) return findHere(sandbox);
      await deps.factBatches.publishKeys(claim);
      claims.directory.noteDirectClaim("sandbox", claim, toNode(peer));
      return { holders: claims.sandboxes.respond(claim, toNode(peer)) };
    },
    async volumes({ name, claim, user, project }, peer) {
      if (claim !== true || name === undefined)
        return { volumes: await deps.ownVolumes(name, user, project) };
      assertStarted();
      claims.directory.noteDirectClaim("volume", [name], toNode(peer));
      return { volumes: [], holders: claims.volumes.respond([name], toNode(peer)) };
    },
    signed: (signed) => ({ sandbox_id: sandboxes.findSigner(signed) }),
    list({ filter, needing }) {
      assertStarted();
      const limited = { limit: LIMITS.pageMax, ...(filter as SandboxFilter) };
      if (needing === undefined) return fitIntoFrame(ownPage(limited));
      const isNeeding = (info: SandboxInfo): boolean =>
        listNeededVolumes(info).some(
          ({ name }) =>
            needing.key === undefined || needing.key === qualifiedName(info.project, name),
        );
      return fitIntoFrame(
        selectSandboxes(sandboxes.listByVolume(needing.key).filter(isNeeding), limited),
      );
    },
  });

  const client = createRpcClient(deps, sandboxProtocol);

  /** Follows a sandbox that has just moved: its new node may have been asked a moment too early. */
  const findOn = async (nodeId: string, key: string, hops = 0): Promise<FoundOnNode> => {
    const {
      found,
      moved_to,
      holders = [],
    } = nodeId === members.self
      ? await findHere(key)
      : await client.call(nodeId, "find", { sandbox: key });
    if (moved_to !== undefined && hops < MAX_HOPS) {
      const there = await findOn(moved_to, key, hops + 1).catch(() => undefined);
      if (there?.location !== undefined) return there;
    }
    if (found === undefined) {
      const named = [...holders.map(({ node_id }) => node_id), ...(moved_to ? [moved_to] : [])];
      // A dead node's last facts have arrived here too, and the responding node may not know yet
      // that the sandbox was deleted since.
      return { candidates: named.filter((id) => nodes.get(id)?.healthy !== false) };
    }
    const { sandbox_id: sandboxId, is_ended: isEnded, move_count: moveCount } = found;
    return {
      location: { nodeId, sandboxId, isEnded, ...(moveCount !== undefined && { moveCount }) },
    };
  };
  const pageOf = async (nodeId: string, filter: SandboxFilter): Promise<SandboxPage> => {
    // The other node refuses unknown statuses.
    const request = { filter } as RpcRequest<typeof sandboxProtocol.methods.list>;
    if (nodeId === members.self) return ownPage(filter);
    const { items, next_token } = await client.call(nodeId, "list", request);
    return next_token === undefined ? { items } : { items, next_token };
  };
  const claimSandboxOn = async (nodeId: string, keys: readonly string[]): Promise<Claimant[]> => {
    const { holders = [] } = await client.call(nodeId, "find", {
      sandbox: keys[0] ?? "",
      claim: keys,
    });
    return holders;
  };
  const claimVolumeOn = async (nodeId: string, name: string): Promise<Claimant[]> => {
    const { holders = [] } = await client.call(nodeId, "volumes", { name, claim: true });
    return holders;
  };

  return {
    stop: claims.directory.stop,
    find: (reference) => findInCluster({ members, inventory, findOn, wasReported }, reference),
    list: (filter) => listCluster({ members, inventory, whyBound, pageOf }, filter),
    listOwn: ownPage,
    listSummaries: (filter) => listSummaries({ members, inventory, whyBound, pageOf }, filter),
    claimSandbox(keys, start, options) {
      const findRivals = () => claims.directory.findRivals("sandbox", keys);
      const send = (to: string) => claimSandboxOn(to, keys);
      return claims.sandboxes.hold({ ...options, keys, findRivals, send }, start);
    },
    claimVolume(key, create, options) {
      const findRivals = () => claims.directory.findRivals("volume", [key]);
      const send = (to: string) => claimVolumeOn(to, key);
      return claims.volumes.hold({ ...options, keys: [key], findRivals, send }, create);
    },
    async findSigner(signed) {
      const found = await Promise.all(
        members.others().map(async (nodeId) => {
          const response = await client.call(nodeId, "signed", signed).catch(() => undefined);
          const sandboxId = response?.sandbox_id;
          return sandboxId === undefined ? [] : { sandboxId, nodeId, isEnded: false };
        }),
      );
      return found.flat()[0];
    },
    async volumes(nodeId, name, user, project) {
      return (await client.call(nodeId, "volumes", { name, user, project })).volumes;
    },
    async listNeeding(nodeId, key) {
      const found: SandboxInfo[] = [];
      let next_token: string | undefined;
      do {
        const page = await client.call(nodeId, "list", {
          filter: { next_token },
          needing: { key },
        });
        found.push(...page.items);
        ({ next_token } = page);
      } while (next_token !== undefined);
      return found;
    },
  };
}
