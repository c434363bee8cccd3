/** Relays bundles between nodes. A node that lacks the files passes on what a holder exports. */
import { z } from "zod";
import { AppError, bundleManifestSchema, errorText, isAppError } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import type { Export } from "./exports.ts";
import {
  PIECE_METHODS,
  PIECE_TIMEOUT_MS,
  createServedExports,
  exportIdSchema,
  readPieces,
} from "./served-exports.ts";

export const bundleProtocol = defineProtocol({
  id: "bundle",
  subject: "a question about a bundle",
  methods: {
    open: {
      request: z.object({ template_id: z.string().min(1).max(256) }),
      response: z.looseObject({ export_id: exportIdSchema, manifest: bundleManifestSchema }),
      timeoutMs: PIECE_TIMEOUT_MS,
    },
    ...PIECE_METHODS,
  },
});

export interface RelayDeps extends NodeDeps<"clock" | "random" | "transport" | "members"> {
  /** Exports from this node's own files. @throws AppError as `Exports.open` */
  readonly open: (templateId: string, signal?: AbortSignal) => Promise<Export>;
  /** Finds the owner of a template or snapshot. */
  readonly findProject: (templateId: string) => string | undefined;
  /** Reports whether a member is believed to be up. */
  readonly isUp: (nodeId: string) => boolean;
}

/** Serves exports to other nodes. The returned `open` works wherever the files are. */
export function createRelay(deps: RelayDeps): { open: RelayDeps["open"] } {
  serve(deps);
  return {
    async open(templateId, signal) {
      try {
        return await deps.open(templateId, signal);
      } catch (error) {
        const holders = holdersFromError(error).filter((node) => deps.isUp(node));
        const reasons: string[] = [];
        for (const node of holders.sort()) {
          try {
            return await openRemote(deps, node, templateId, signal);
          } catch (failed) {
            signal?.throwIfAborted();
            reasons.push(`${node}: ${errorText(failed)}`);
          }
        }
        if (!isAppError(error) || reasons.length === 0) throw error;
        const message = `${error.message} (${reasons.join("; ")})`;
        throw new AppError(error.code, message, { meta: { ...error.meta }, cause: error });
      }
    },
  };
}

function holdersFromError(error: unknown): string[] {
  const holders = isAppError(error) ? error.meta["holders"] : undefined;
  return Array.isArray(holders) ? holders.map(String) : [];
}

function serve(deps: RelayDeps): void {
  const { begin, handlers } = createServedExports(deps);
  serveRpc(deps.transport, bundleProtocol, {
    open: ({ template_id: id }, peer) => begin(peer, deps.findProject(id), () => deps.open(id)),
    ...handlers,
  });
}

async function openRemote(
  deps: RelayDeps,
  nodeId: string,
  templateId: string,
  signal: AbortSignal | undefined,
): Promise<Export> {
  const client = createRpcClient(deps, bundleProtocol);
  const opened = await client.call(nodeId, "open", { template_id: templateId }, { signal });
  return { manifest: opened.manifest, body: readPieces(client, nodeId, opened.export_id, signal) };
}
