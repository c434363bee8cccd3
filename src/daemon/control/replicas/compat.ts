/**
 * Manages compat across the cluster. The matrix comes from this node's catalog. Scans and baselines
 * are requests to the nodes that own the replicas, because each node writes its own.
 */
import { z } from "zod";
import {
  AppError,
  CLUSTER,
  adoptedCompatSchema,
  errorText,
  getCompatMatrix,
  joinPreviews,
  nodeScanSchema,
  previewUpgrade,
  scanCompat,
  slices,
  type AdoptedCompat,
  type CompatInput,
  type CompatPreview,
  type CompatScan,
  type MatrixFilter,
  type NodeFact,
  type NodeScan,
  type PageRequest,
  type RescanCompatRequest,
  type TemplateCompatMatrix,
  type Upgrade,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import { withoutRecord } from "../jobs/find-jobs.ts";
import type { Nodes } from "../records/nodes.ts";
import { keyOfToken, takePage, pageSize } from "../records/pages.ts";
import type { CompatScanWorker } from "./compat-scan.ts";
import { createMatrixTotals } from "./matrix-totals.ts";

/** Time limit for a scan of all replicas on one node. */
const SCAN_TIMEOUT_MS = 30_000;
const ADOPT_TIMEOUT_MS = 5_000;
const PREVIEWED_PER_TURN = 100;

export const compatProtocol = defineProtocol({
  id: "compat",
  subject: "a question about compat",
  methods: {
    scan: {
      request: z.object({}),
      response: z.looseObject({ scan: nodeScanSchema }),
      timeoutMs: SCAN_TIMEOUT_MS,
    },
    adopt: {
      request: z.object({ template_id: z.string().max(256) }),
      response: z.looseObject({ updated: adoptedCompatSchema.shape.updated }),
      timeoutMs: ADOPT_TIMEOUT_MS,
    },
  },
});

export interface CompatDeps extends NodeDeps<
  "clock" | "catalog" | "records" | "transport" | "members" | "nodes"
> {
  readonly scanner: Pick<CompatScanWorker, "scan" | "adopt">;
  /** Publishes this node's current versions. */
  readonly publishNode: () => Promise<unknown>;
}

export interface Compat {
  /** @throws AppError invalid_request for a token of another list */
  matrix(page: PageRequest & MatrixFilter): TemplateCompatMatrix;
  /** Resolves when the totals of the matrix include all changes. */
  caughtUp(): Promise<void>;
  preview(upgrade: Upgrade): Promise<CompatPreview>;
  /**
   * Scans one node after the other and stops at the first failure.
   * @throws AppError invalid_request without nodes, node_not_found, peer_unreachable
   */
  rescan(request: RescanCompatRequest): Promise<CompatScan>;
  /**
   * @throws AppError template_not_found; peer_unreachable when a healthy node did not respond; a
   * repetition is safe
   */
  adopt(templateId: string): Promise<AdoptedCompat>;
}

export function createCompat(deps: CompatDeps): Compat {
  const { catalog, records, nodes, transport, scanner } = deps;
  const totals = createMatrixTotals(deps);

  const scanSelf = async (): Promise<NodeScan> => {
    await deps.publishNode();
    return scanner.scan();
  };
  const adoptSelf = async (templateId: string) => ((await scanner.adopt(templateId)) ? 1 : 0);
  serveRpc(transport, compatProtocol, {
    scan: async () => ({ scan: await scanSelf() }),
    adopt: async ({ template_id }) => ({ updated: await adoptSelf(template_id) }),
  });
  const client = createRpcClient(deps, compatProtocol);

  /** A node that is down can't scan, so this is the last known state of its replicas. */
  const scanOfDown = (node: NodeFact): NodeScan => {
    const result = { node_id: node.node_id, healthy: false, scanned: 0, stale: 0, unknown: 0 };
    for (const { value } of catalog.list("replica", { owner: node.node_id })) {
      if (value?.status !== "READY") continue;
      result.scanned++;
      if (scanCompat(value, node) === "STALE") result.stale++;
      else result.unknown++;
    }
    return { ...result, changed: 0 };
  };
  const scanNode = async (node: NodeFact): Promise<NodeScan> => {
    if (node.node_id === nodes.self) return scanSelf();
    return node.healthy ? (await client.call(node.node_id, "scan", {})).scan : scanOfDown(node);
  };

  return {
    matrix({ limit, next_token, status, template_id }) {
      const { summary, rows: counted } = totals.read();
      const after = keyOfToken(next_token);
      const start = after === undefined ? {} : { after };
      const only = template_id === undefined ? {} : { id: template_id };
      const rows = function* () {
        for (const { id } of catalog.list("template", { owner: CLUSTER, ...start, ...only })) {
          if (after !== undefined && id <= after) continue;
          if (status === undefined || counted.get(id)?.overall === status)
            yield { key: id, item: id };
        }
      };
      const { items, ...rest } = takePage(rows(), pageSize(limit));
      return { summary, templates: getCompatMatrix(compatInput(deps, items)).templates, ...rest };
    },
    caughtUp: totals.caughtUp,
    preview: (upgrade) => preview(deps, upgrade),
    async rescan({ node_ids, all_nodes }) {
      if (node_ids.length === 0 && !all_nodes) {
        throw new AppError("invalid_request", "name the nodes to scan, or request all of them", {
          meta: { errors: [{ pointer: "/node_ids", detail: "is empty and all_nodes is false" }] },
        });
      }
      const wanted = all_nodes
        ? nodes.all().filter((node) => node.healthy)
        : [...new Set(node_ids)].map((id) => findMember(nodes, id));
      const scanned: NodeScan[] = [];
      for (const node of wanted) scanned.push(await scanNode(node));
      return { nodes: scanned };
    },
    async adopt(templateId) {
      if (records.get("template", templateId) === undefined) {
        throw withoutRecord(records, templateId);
      }
      const updated: string[] = [];
      const failed: { node_id: string; reason: string }[] = [];
      const owners = [...catalog.list("replica", { id: templateId })].map(({ owner }) => owner);
      await Promise.all(
        owners.map(async (nodeId) => {
          if (nodes.get(nodeId)?.healthy !== true) return;
          try {
            const count =
              nodeId === nodes.self
                ? await adoptSelf(templateId)
                : (await client.call(nodeId, "adopt", { template_id: templateId })).updated;
            if (count > 0) updated.push(nodeId);
          } catch (error) {
            failed.push({ node_id: nodeId, reason: errorText(error) });
          }
        }),
      );
      assertAllResponded(failed, updated);
      return { template_id: templateId, updated: updated.length, nodes: updated.sort() };
    },
  };
}

const compatInput = (
  { catalog, records, nodes }: CompatDeps,
  ids: readonly string[],
): CompatInput => ({
  templates: ids.flatMap((id) => records.get("template", id) ?? []),
  nodes: nodes.all(),
  replicas: ids.flatMap((id) => [...catalog.list("replica", { id })]),
});

async function preview(deps: CompatDeps, upgrade: Upgrade): Promise<CompatPreview> {
  let whole = previewUpgrade(compatInput(deps, []), upgrade);
  for (const some of slices(deps.catalog.list("template"), PREVIEWED_PER_TURN)) {
    const ids = some.map(({ id }) => id);
    whole = joinPreviews(whole, previewUpgrade(compatInput(deps, ids), upgrade));
    if (some.length === PREVIEWED_PER_TURN) await deps.clock.sleep(0);
  }
  return whole;
}

function assertAllResponded(
  failed: readonly { node_id: string; reason: string }[],
  updated: readonly string[],
): void {
  const [first] = failed;
  if (first === undefined) return;
  const names = failed.map(({ node_id }) => node_id).sort();
  throw new AppError(
    "peer_unreachable",
    `the baseline is not adopted on ${names.join(", ")}; ${updated.length} nodes have adopted it`,
    { meta: { nodes: names, updated: [...updated].sort() }, cause: new Error(first.reason) },
  );
}

/** Finds a node by id or address. @throws AppError node_not_found */
function findMember(nodes: Nodes, idOrAddress: string): NodeFact {
  const node = nodes
    .all()
    .find(({ node_id, node_ip }) => node_id === idOrAddress || node_ip === idOrAddress);
  if (node !== undefined) return node;
  throw new AppError("node_not_found", `node ${JSON.stringify(idOrAddress)} not found`);
}
