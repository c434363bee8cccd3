import { createHash } from "node:crypto";
import { AppError } from "../../domain/core.ts";

/**
 * Only SHA-256 is accepted. OCI also defines SHA-512, but no registry in use serves it, and all
 * stored digests here are `sha256:<64 lower-case hex>`. A digest is checked before it becomes part
 * of a path or URL, because the lack of that check caused CVE-2024-3727.
 */
const DIGEST = /^sha256:[0-9a-f]{64}$/;

export const isDigest = (text: unknown): text is string =>
  typeof text === "string" && DIGEST.test(text);

export const computeDigest = (bytes: Uint8Array): string =>
  `sha256:${createHash("sha256").update(bytes).digest("hex")}`;

/** Returns the hex part for `blobs/sha256/<hex>`. Only for digests that passed `isDigest`. */
export const digestHex = (digest: string): string => digest.slice("sha256:".length);

export interface ExpectedContent {
  readonly digest: string;
  readonly sizeBytes: number;
}

const mismatch = (message: string, meta: Record<string, unknown>): AppError =>
  new AppError("image_digest_mismatch", message, { meta });

/** @throws AppError image_digest_mismatch when the bytes differ from the descriptor */
export function verifyBytes(bytes: Uint8Array, expected: ExpectedContent): void {
  if (bytes.length !== expected.sizeBytes) throw wrongSize(expected, bytes.length);
  const actual = computeDigest(bytes);
  if (actual !== expected.digest) throw wrongDigest(expected.digest, actual);
}

export const wrongSize = (expected: ExpectedContent, actual: number): AppError =>
  mismatch(`content ${expected.digest} differs in size from its descriptor`, {
    digest: expected.digest,
    expected_bytes: expected.sizeBytes,
    actual_bytes: actual,
  });

export const wrongDigest = (digest: string, actual: string): AppError =>
  mismatch(`content ${digest} does not match its digest`, { digest, actual_digest: actual });

/**
 * Passes the bytes on. Throws at once if there are more than announced, and at the end if there are
 * fewer.
 * @throws AppError image_digest_mismatch
 */
export async function* limitStream(
  source: AsyncIterable<Uint8Array>,
  expected: ExpectedContent,
): AsyncGenerator<Uint8Array, void, undefined> {
  let seen = 0;
  for await (const bytes of source) {
    seen += bytes.length;
    if (seen > expected.sizeBytes) throw wrongSize(expected, seen);
    yield bytes;
  }
  if (seen !== expected.sizeBytes) throw wrongSize(expected, seen);
}

/**
 * Passes the bytes on and hashes them. Throws at the end if the hash differs.
 * @throws AppError image_digest_mismatch
 */
export async function* verifyStream(
  source: AsyncIterable<Uint8Array>,
  digest: string,
): AsyncGenerator<Uint8Array, void, undefined> {
  const hash = createHash("sha256");
  for await (const bytes of source) {
    hash.update(bytes);
    yield bytes;
  }
  const actual = `sha256:${hash.digest("hex")}`;
  if (actual !== digest) throw wrongDigest(digest, actual);
}
