/** Relays bundles between nodes. A node that lacks the files passes on what a holder exports. */
import { z } from "zod";
import {
  AppError,
  errorText,
  isAppError,
  layeredManifestSchema,
  type BundleFile,
  type ExportParts,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol, type RpcHandlers } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc, type RpcClient } from "../rpc/rpc.ts";
import { noSuchPart } from "./export-parts.ts";
import type { Export, OpenOptions } from "./exports.ts";
import { SEGMENT_CHUNKS } from "./format.ts";
import { inflateChunkManifest } from "./read.ts";
import {
  PIECE_METHODS,
  PIECE_TIMEOUT_MS,
  createServedExports,
  exportIdSchema,
  readPieces,
} from "./served-exports.ts";
import { deflateChunkManifest } from "./write.ts";

const index = z.number().int().nonnegative();
const fileRequest = z.object({ export_id: exportIdSchema, file: index });

/** The methods by which a backup reads chosen chunks of an export. */
export const PART_METHODS = {
  chunk_manifest: { request: fileRequest, response: "bytes", timeoutMs: PIECE_TIMEOUT_MS },
  segment: {
    request: fileRequest.extend({ chunks: z.array(index).min(1).max(SEGMENT_CHUNKS) }),
    response: "bytes",
    timeoutMs: PIECE_TIMEOUT_MS,
  },
} as const;

export const bundleProtocol = defineProtocol({
  id: "bundle",
  subject: "a question about a bundle",
  methods: {
    open: {
      request: z.object({
        template_id: z.string().min(1).max(256),
        is_layered: z.boolean().optional(),
      }),
      response: z.looseObject({
        export_id: exportIdSchema,
        manifest: layeredManifestSchema,
      }),
      timeoutMs: PIECE_TIMEOUT_MS,
    },
    ...PIECE_METHODS,
    ...PART_METHODS,
  },
});

export interface RelayDeps extends NodeDeps<"clock" | "random" | "transport" | "members"> {
  /** Exports from this node's own files. @throws AppError as `Exports.open` */
  readonly open: (templateId: string, options?: OpenOptions) => Promise<Export>;
  /** Finds the owner of a template or snapshot. */
  readonly findProject: (templateId: string) => string | undefined;
  /** Reports whether a member is believed to be up. */
  readonly isUp: (nodeId: string) => boolean;
}

/** Serves exports to other nodes. The returned `open` works wherever the files are. */
export function createRelay(deps: RelayDeps): { open: RelayDeps["open"] } {
  serve(deps);
  return {
    async open(templateId, options = {}) {
      try {
        return await deps.open(templateId, options);
      } catch (error) {
        const holders = holdersFromError(error).filter((node) => deps.isUp(node));
        const reasons: string[] = [];
        for (const node of holders.sort()) {
          try {
            return await openRemote(deps, node, templateId, options);
          } catch (failed) {
            options.signal?.throwIfAborted();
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
  const { begin, readPart, handlers } = createServedExports(deps);
  serveRpc(deps.transport, bundleProtocol, {
    open: ({ template_id: id, is_layered: isLayered = false }, peer) =>
      begin(peer, deps.findProject(id), () => deps.open(id, { isLayered })),
    ...handlers,
    ...serveParts(readPart),
  });
}

export const serveParts = (
  readPart: ReturnType<typeof createServedExports>["readPart"],
): RpcHandlers<typeof PART_METHODS, [peer: string]> => ({
  chunk_manifest: ({ export_id, file }, peer) =>
    readPart(export_id, peer, (parts) => parts.readChunkManifest(file).then(deflateChunkManifest)),
  segment: ({ export_id, file, chunks }, peer) =>
    readPart(export_id, peer, (parts) => parts.readSegment(file, chunks)),
});

interface RemoteExport {
  readonly client: RpcClient<typeof PART_METHODS>;
  readonly nodeId: string;
  readonly export_id: string;
  readonly signal: AbortSignal | undefined;
}

/** Reads the parts of an export that another node has opened. */
export const readParts = (
  { client, nodeId, export_id, signal }: RemoteExport,
  files: readonly BundleFile[],
): ExportParts => ({
  async readChunkManifest(file) {
    const described = files[file];
    if (described === undefined) throw noSuchPart();
    const bytes = await client.call(nodeId, "chunk_manifest", { export_id, file }, { signal });
    return inflateChunkManifest(bytes, described);
  },
  readSegment: (file, chunks) =>
    client.call(nodeId, "segment", { export_id, file, chunks }, { signal }),
});

async function openRemote(
  deps: RelayDeps,
  nodeId: string,
  templateId: string,
  { signal, isLayered }: OpenOptions,
): Promise<Export> {
  const client = createRpcClient(deps, bundleProtocol);
  const opened = await client.call(
    nodeId,
    "open",
    { template_id: templateId, is_layered: isLayered },
    { signal },
  );
  const { export_id, manifest } = opened;
  const parts = readParts({ client, nodeId, export_id, signal }, manifest.files);
  const body = readPieces(client, nodeId, export_id, signal);
  return { manifest, body, parts };
}
