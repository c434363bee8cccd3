/**
 * Signatures that allow one file of a sandbox to be read or written, as E2B's clients make them. A
 * signed URL may name no sandbox: the token identifies the sandbox.
 */
import { createHash, timingSafeEqual } from "node:crypto";

export interface SignedFile {
  /** Exactly as in the URL; blank when it is absent. */
  readonly path: string;
  readonly user: string;
  readonly operation: "read" | "write";
  /** Unix time in seconds, as in the URL. */
  readonly expires?: string | undefined;
  readonly signature: string;
}

const hash = (text: string): Buffer => createHash("sha256").update(text).digest();

export function computeSignature(
  token: string,
  { path, operation, user, expires }: Omit<SignedFile, "signature">,
): string {
  const parts = [path, operation, user, token, ...(expires === undefined ? [] : [expires])];
  return `v1_${hash(parts.join(":")).toString("base64").replace(/=+$/, "")}`;
}

/** Compares in constant time. Does not check the expiry. */
export const isSignedWith = (token: string, signed: SignedFile): boolean =>
  timingSafeEqual(hash(computeSignature(token, signed)), hash(signed.signature));
