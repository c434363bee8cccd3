/**
 * Splits an encoded manifest into responses, and joins them again. The responses leave out the
 * zeros of an image's free space: the loss of a node calls for hundreds of manifests, and their
 * zeros would delay everything else on the members' connections.
 */
import type { z } from "zod";
import { PAGE_BYTES, splitPages } from "../../formats/packs/compact-manifest.ts";
import {
  MANIFEST_PART_BYTES,
  MANIFEST_SPAN_BYTES,
  encodeMessage,
  type manifestResponseSchema,
} from "./messages.ts";

/** @param isSparse the requester accepts a part without its pages of zeros */
export function encodeManifestPart(encoded: Uint8Array, offset: number, isSparse: boolean) {
  const head = { v: 1, total: encoded.length };
  const span = encoded.subarray(offset, offset + MANIFEST_SPAN_BYTES);
  if (!isSparse) return encodeMessage(head, [span.subarray(0, MANIFEST_PART_BYTES)]);
  const sparse = { length: span.length, pages: [] as number[] };
  const body: Uint8Array[] = [];
  for (const [number, page] of splitPages(span).entries()) {
    if (page === undefined) continue;
    if (body.length * PAGE_BYTES === MANIFEST_PART_BYTES) {
      sparse.length = number * PAGE_BYTES;
      break;
    }
    sparse.pages.push(number);
    body.push(page);
  }
  return encodeMessage({ ...head, sparse }, body);
}

/**
 * Copies a response's body to its place.
 * @param target zeros, as many as the part describes
 * @returns false if the body does not fit the head
 */
export function copyManifestPart(
  { sparse }: z.infer<typeof manifestResponseSchema>,
  body: Uint8Array,
  target: Uint8Array,
): boolean {
  if (sparse === undefined) {
    target.set(body);
    return true;
  }
  let at = 0;
  for (const number of sparse.pages) {
    const page = target.subarray(number * PAGE_BYTES, (number + 1) * PAGE_BYTES);
    if (page.length === 0) return false;
    page.set(body.subarray(at, at + page.length));
    at += page.length;
  }
  return at === body.length;
}
