/** Reads the manifest of an image that guests use. */
import { createHash } from "node:crypto";
import { open } from "node:fs/promises";
import {
  MANIFEST_HEADER_BYTES,
  digestToHex,
  heldManifestPath,
  isNoFile,
  manifestPath,
  readManifestSize,
  type CompactManifest,
} from "../../domain/core.ts";
import {
  PAGE_BYTES,
  joinPages,
  splitPages,
  type Pages,
} from "../../formats/packs/compact-manifest.ts";

/** Hashing this much delays the reads of other guests by less than a millisecond. */
const STEP_BYTES = 128 * PAGE_BYTES;

async function readVerified(path: string, digest: string): Promise<CompactManifest> {
  const header = Buffer.alloc(MANIFEST_HEADER_BYTES);
  const step = Buffer.allocUnsafeSlow(STEP_BYTES);
  const sum = createHash("sha256");
  const pages: Pages = [];
  const file = await open(path, "r");
  try {
    await file.read(header, 0, header.length);
    sum.update(header);
    for (let length = STEP_BYTES; length === STEP_BYTES;) {
      length = (await file.read(step, 0, STEP_BYTES)).bytesRead;
      sum.update(step.subarray(0, length));
      for (const page of splitPages(step.subarray(0, length)))
        pages.push(page && Buffer.from(page));
    }
  } finally {
    await file.close();
  }
  if (sum.digest("hex") !== digestToHex(digest)) throw new Error("its manifest is damaged");
  return joinPages(readManifestSize(header), pages);
}

/** @throws Error when the manifest is missing or damaged */
export const readCompactManifest = (dir: string, digest: string): Promise<CompactManifest> =>
  readVerified(heldManifestPath(dir, digest), digest).catch((error: unknown) =>
    readVerified(manifestPath(dir, digest), digest).catch((second: unknown) => {
      throw isNoFile(second) ? error : second;
    }),
  );
