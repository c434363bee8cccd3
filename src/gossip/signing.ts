/**
 * Signs data with the node's key, for readers outside of the cluster. The key's peer id contains
 * the public key, so it is both the signer's name and the means to verify. libp2p's code is loaded
 * at first use, because a node outside of a cluster may never need it.
 */
import type { IdentityInput } from "./libp2p/identity.ts";

export interface Signer {
  /** Peer id of the node's key. */
  readonly key: string;
  sign(bytes: Uint8Array): Promise<Uint8Array>;
}

/** @throws AppError identity_copied, config_invalid */
export async function openSigner(options: IdentityInput): Promise<Signer> {
  const { openIdentity, toPeerId } = await import("./libp2p/identity.ts");
  const key = await openIdentity(options);
  return { key: toPeerId(key), sign: async (bytes) => key.sign(bytes) };
}

/** Creates a key that is never stored, for what a command signs once. */
export async function newSigner(): Promise<Signer> {
  const { newIdentity, toPeerId } = await import("./libp2p/identity.ts");
  const key = await newIdentity();
  return { key: toPeerId(key), sign: async (bytes) => key.sign(bytes) };
}

/** Stores that the identity belongs to its current location. */
export async function keepIdentity(options: IdentityInput): Promise<void> {
  const { keepIdentity: keep } = await import("./libp2p/identity.ts");
  await keep(options);
}

const SIGNATURE_BYTES = 64;

/** Also false if `key` is not the peer id of an Ed25519 key. */
export async function verifySigned(
  key: string,
  bytes: Uint8Array,
  signature: Uint8Array,
): Promise<boolean> {
  if (signature.length !== SIGNATURE_BYTES) return false;
  const { parsePublicKey } = await import("./libp2p/identity.ts");
  return (await parsePublicKey(key)?.verify(bytes, signature)) === true;
}
