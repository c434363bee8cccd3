/**
 * Relays bundles between nodes. A node that lacks the files passes on what a holder exports, piece
 * by piece. It requests a piece when its reader has taken the previous piece.
 */
import { z } from "zod";
import {
  AppError,
  bundleManifestSchema,
  errorText,
  isAppError,
  hasShareLeft,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import type { Export } from "./exports.ts";

/** Size of a piece: well below the transport's frame limit, and enough to use the link fully. */
const PIECE_BYTES = 1024 * 1024;
/** Time to read and deflate a piece on a busy host. */
const TIMEOUT_MS = 60_000;
/** An export whose reader takes nothing for this long is closed. */
const IDLE_MS = 5 * 60_000;
/** Limits open exports, because each keeps files open. */
const MAX_OPEN = { each: 16, total: 64 };

const id = z.string().min(1).max(256);
export const bundleProtocol = defineProtocol({
  id: "bundle",
  subject: "a question about a bundle",
  methods: {
    open: {
      request: z.object({ template_id: id }),
      response: z.looseObject({ export_id: id, manifest: bundleManifestSchema }),
      timeoutMs: TIMEOUT_MS,
    },
    /** The response is empty at the end of the export. */
    next: { request: z.object({ export_id: id }), response: "bytes", timeoutMs: TIMEOUT_MS },
    close: {
      request: z.object({ export_id: id }),
      response: z.looseObject({}),
      timeoutMs: TIMEOUT_MS,
    },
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

interface Served {
  readonly peer: string;
  readonly project: string | undefined;
  readonly body: Export["body"];
  idle: { cancel(): void };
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

function serve({ transport, clock, random, open, findProject }: RelayDeps): void {
  const served = new Map<string, Served>();
  const drop = async (exportId: string): Promise<void> => {
    const one = served.get(exportId);
    served.delete(exportId);
    one?.idle.cancel();
    await one?.body.return?.();
  };
  const giveUpLater = (exportId: string) =>
    clock.after(IDLE_MS, () => void drop(exportId).catch(() => undefined));

  const begin = async (peer: string, templateId: string) => {
    const project = findProject(templateId);
    const own = [...served.values()].filter((one) => one.project === project).length;
    if (!hasShareLeft(MAX_OPEN, own, served.size)) {
      throw new AppError("too_many_requests", "too many bundles are being sent to other nodes");
    }
    const { manifest, body } = await open(templateId);
    const export_id = random.uuid();
    served.set(export_id, { peer, project, body, idle: giveUpLater(export_id) });
    return { export_id, manifest };
  };
  const next = async (peer: string, exportId: string): Promise<Uint8Array> => {
    const one = served.get(exportId);
    if (one?.peer !== peer) {
      throw new AppError("artifact_source_missing", "this export has ended");
    }
    one.idle.cancel();
    try {
      const piece: Uint8Array[] = [];
      for (let bytes = 0; bytes < PIECE_BYTES;) {
        const step = await one.body.next();
        if (step.done === true) break;
        piece.push(step.value);
        bytes += step.value.length;
      }
      if (piece.length === 0) await drop(exportId);
      else one.idle = giveUpLater(exportId);
      return Buffer.concat(piece);
    } catch (error) {
      await drop(exportId);
      throw error;
    }
  };
  serveRpc(transport, bundleProtocol, {
    open: ({ template_id }, peer) => begin(peer, template_id),
    next: ({ export_id }, peer) => next(peer, export_id),
    async close({ export_id }, peer) {
      if (served.get(export_id)?.peer === peer) await drop(export_id);
      return {};
    },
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
  const request = { export_id: opened.export_id };
  let isOver = false;
  const body: Export["body"] = {
    async next() {
      if (isOver) return { done: true, value: undefined };
      const value = await client.call(nodeId, "next", request, { signal });
      isOver = value.length === 0;
      return isOver ? { done: true, value: undefined } : { done: false, value };
    },
    async return() {
      // Without this message the holder closes the export after a timeout.
      if (!isOver) void client.call(nodeId, "close", request).catch(() => undefined);
      isOver = true;
      return { done: true, value: undefined };
    },
    [Symbol.asyncIterator]() {
      return this;
    },
  };
  return { manifest: opened.manifest, body };
}
