/** Loads libp2p only for nodes in a cluster, which saves time and memory on others. */
import type { Clock, Log, Random } from "../domain/index.ts";
import type { IdentityInput } from "./libp2p/identity.ts";
import type { SharedPort, Transport } from "./ports/ports.ts";

export interface PeerOptions extends IdentityInput {
  /** 64 hex digits. */
  readonly presharedKey: string;
  readonly listen: readonly string[];
  readonly announce: readonly string[];
  readonly admitUnauthenticated: () => boolean;
  readonly sharedPort?: SharedPort | undefined;
  readonly log: Log;
  readonly clock: Clock;
  readonly random: Random;
}

/** @throws AppError identity_copied, config_invalid when this node can't listen there */
export async function connectPeers(options: PeerOptions): Promise<Transport> {
  const { createTransport, openIdentity } = await import("./libp2p/index.ts");
  return createTransport({ ...options, privateKey: await openIdentity(options) });
}
