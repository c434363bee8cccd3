/** Loads libp2p only for nodes in a cluster, which saves time and memory on others. */
import type { Clock, Log, Random } from "../domain/index.ts";
import type { IdentityInput, newIdentity } from "./libp2p/identity.ts";
import type { SharedPort, Transport } from "./ports/ports.ts";

export interface PeerOptions extends IdentityInput {
  /** 64 hex digits. */
  readonly presharedKey: string;
  readonly listen: readonly string[];
  readonly announce: readonly string[];
  readonly admitUnauthenticated: () => boolean;
  readonly sharedPort?: SharedPort | undefined;
  /** Connects with an identity that lasts as long as the process, in place of the stored one. */
  readonly isAnonymous?: boolean | undefined;
  readonly log: Log;
  readonly clock: Clock;
  readonly random: Random;
}

let anonymousKey: ReturnType<typeof newIdentity> | undefined;

/** @throws AppError identity_copied, config_invalid when this node can't listen there */
export async function connectPeers(options: PeerOptions): Promise<Transport> {
  const libp2p = await import("./libp2p/index.ts");
  const key = options.isAnonymous
    ? (anonymousKey ??= libp2p.newIdentity())
    : libp2p.openIdentity(options);
  return libp2p.createTransport({ ...options, privateKey: await key });
}
