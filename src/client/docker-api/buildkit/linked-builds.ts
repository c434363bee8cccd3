/**
 * Lets a build use another build's image: bake's `target:NAME`, which compose's `service:NAME`
 * becomes. buildx copies the image configuration of the first build's result into the options of
 * the second build without reading it, so the first build's reference takes its place.
 */
import { z } from "zod";
import { computeDigest } from "../../../formats/oci/digest.ts";
import { type Fields, encode, toMapEntries } from "./protobuf.ts";
import { parseJson } from "../protocol/json.ts";

const CONFIG_KEY = "containerimage.config";
const metadataSchema = z.object({ [CONFIG_KEY]: z.base64() });
const SOURCE = encode({ 3: { 1: "local://templatecenter" } });
const DIGEST = computeDigest(SOURCE);
/** buildx demands a valid build graph: one operation, the graph's end, and metadata. */
const UNUSED_GRAPH = { 1: [SOURCE, { 1: { 1: DIGEST } }], 2: { 1: DIGEST, 2: {} } };

export const toLinkableResult = (ref: string): Fields => ({
  3: { 1: ref, 2: UNUSED_GRAPH },
  10: toMapEntries({ [CONFIG_KEY]: ref }),
});

/** @returns the reference of the build that is the source of a named context, if any */
export function findLinkedRef(
  options: ReadonlyMap<string, string>,
  source: string,
): string | undefined {
  const [, input] = /^input:(.*)/s.exec(source) ?? [];
  const metadata = input && options.get(`input-metadata:${input}`);
  if (!metadata) return undefined;
  return Buffer.from(
    metadataSchema.parse(parseJson(metadata, "the metadata of a build context"))[CONFIG_KEY],
    "base64",
  ).toString();
}
