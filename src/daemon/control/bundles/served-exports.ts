/** Passes an export to another node piece by piece. That node requests each piece when it needs it. */
import { z } from "zod";
import { AppError, hasShareLeft, type ExportParts } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { RpcClient } from "../rpc/rpc.ts";
import { noSuchPart } from "./export-parts.ts";

/** Size of a piece: well below the transport's frame limit, and enough to use the link fully. */
export const PIECE_BYTES = 1024 * 1024;
/** Time to read and deflate a piece on a busy host. */
export const PIECE_TIMEOUT_MS = 60_000;
/** An export whose reader takes nothing for this long is closed. */
const IDLE_MS = 5 * 60_000;
/** Limits open exports, because each keeps files open. */
const MAX_OPEN = { each: 16, total: 64 };

export const exportIdSchema = z.string().min(1).max(256);
const request = z.object({ export_id: exportIdSchema });

/** The methods of a protocol that follow the one which opens an export. */
export const PIECE_METHODS = {
  /** The response is empty at the end of the export. */
  next: { request, response: "bytes", timeoutMs: PIECE_TIMEOUT_MS },
  close: { request, response: z.looseObject({}), timeoutMs: PIECE_TIMEOUT_MS },
} as const;

type Body = AsyncIterableIterator<Uint8Array>;

interface Source {
  readonly body: Body;
  readonly parts?: ExportParts | undefined;
}

interface Served extends Source {
  readonly peer: string;
  readonly project: string | undefined;
  idle: { cancel(): void };
}

async function readPiece(body: Body): Promise<Uint8Array> {
  const piece: Uint8Array[] = [];
  for (let bytes = 0; bytes < PIECE_BYTES;) {
    const step = await body.next();
    if (step.done === true) break;
    piece.push(step.value);
    bytes += step.value.length;
  }
  return Buffer.concat(piece);
}

export function createServedExports({ clock, random }: NodeDeps<"clock" | "random">) {
  const served = new Map<string, Served>();
  const drop = async (exportId: string): Promise<void> => {
    const opened = served.get(exportId);
    served.delete(exportId);
    opened?.idle.cancel();
    await opened?.body.return?.();
  };
  const giveUpLater = (exportId: string) =>
    clock.after(IDLE_MS, () => void drop(exportId).catch(() => undefined));

  async function begin<Manifest>(
    peer: string,
    project: string | undefined,
    open: () => Promise<Source & { readonly manifest: Manifest }>,
  ) {
    const own = [...served.values()].filter((served) => served.project === project).length;
    if (!hasShareLeft(MAX_OPEN, own, served.size)) {
      throw new AppError("too_many_requests", "too many bundles are being sent to other nodes");
    }
    const { manifest, body, parts } = await open();
    const export_id = random.uuid();
    served.set(export_id, { peer, project, body, parts, idle: giveUpLater(export_id) });
    return { export_id, manifest };
  }

  /** An error or an empty response ends the export. */
  async function respond(
    export_id: string,
    peer: string,
    read: (source: Source) => Promise<Uint8Array>,
  ) {
    const opened = served.get(export_id);
    if (opened?.peer !== peer) {
      throw new AppError("artifact_source_missing", "this export has ended");
    }
    opened.idle.cancel();
    try {
      const piece = await read(opened);
      if (piece.length === 0) await drop(export_id);
      else opened.idle = giveUpLater(export_id);
      return piece;
    } catch (error) {
      await drop(export_id);
      throw error;
    }
  }

  const next = ({ export_id }: z.infer<typeof request>, peer: string) =>
    respond(export_id, peer, ({ body }) => readPiece(body));

  const readPart = (id: string, peer: string, read: (parts: ExportParts) => Promise<Uint8Array>) =>
    respond(id, peer, ({ parts }) => (parts ? read(parts) : Promise.reject(noSuchPart())));

  async function close({ export_id }: z.infer<typeof request>, peer: string) {
    if (served.get(export_id)?.peer === peer) await drop(export_id);
    return {};
  }

  return { begin, readPart, handlers: { next, close } };
}

/** Reads an export that another node has opened. */
export function readPieces(
  client: RpcClient<typeof PIECE_METHODS>,
  nodeId: string,
  export_id: string,
  signal: AbortSignal | undefined,
): Body {
  let isOver = false;
  return {
    async next() {
      if (isOver) return { done: true, value: undefined };
      const value = await client.call(nodeId, "next", { export_id }, { signal });
      isOver = value.length === 0;
      return isOver ? { done: true, value: undefined } : { done: false, value };
    },
    async return() {
      // Without this message the holder closes the export after a timeout.
      if (!isOver) void client.call(nodeId, "close", { export_id }).catch(() => undefined);
      isOver = true;
      return { done: true, value: undefined };
    },
    [Symbol.asyncIterator]() {
      return this;
    },
  };
}
