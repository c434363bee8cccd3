/**
 * Handles streamed request bodies of any size. They are limited by the free disk space and by an
 * idle timeout, not by length or total time.
 */
import { AppError } from "../../../domain/index.ts";
import { freeAfterUse, requireWhole, splitChunks } from "./bulk-body.ts";
import { BUNDLE_TYPE, readOut } from "./bundle-files.ts";
import type { AppContext } from "./ports.ts";

/** The body as it arrives, whatever its type. */
export const streamBody = (c: AppContext): AsyncIterable<Uint8Array> =>
  readOut(c.req.raw.body ?? new Blob([]).stream());

/** Like `streamBody`, but cheaper: each chunk is only valid until the next one is requested. */
export async function* borrowBody(c: AppContext): AsyncGenerator<Uint8Array> {
  const incoming = c.env?.incoming;
  // The server keeps the body of a client that has sent all of it and disconnected.
  if (incoming === undefined || incoming.destroyed) yield* streamBody(c);
  else yield* freeAfterUse(readOut(splitChunks(incoming)));
}

/** Like `borrowBody`, for content of which a part must never pass for the whole. */
export const borrowFileBody = (c: AppContext): AsyncIterable<Uint8Array> =>
  requireWhole(borrowBody(c), c.env?.incoming);

/** @throws AppError unsupported_media_type */
export function streamBundle(c: AppContext): AsyncIterable<Uint8Array> {
  const type = (c.req.header("content-type") ?? "").split(";")[0]?.trim().toLowerCase();
  if (type !== BUNDLE_TYPE) {
    throw new AppError("unsupported_media_type", `a bundle must be sent as ${BUNDLE_TYPE}`, {
      meta: { expected: BUNDLE_TYPE },
    });
  }
  return readOut(c.req.raw.body ?? new Blob([]).stream());
}
