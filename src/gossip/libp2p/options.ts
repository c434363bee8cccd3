/** Options of the transport. */
import type { PrivateKey } from "@libp2p/interface";
import type { Clock, Log, Random } from "../../domain/index.ts";
import type { SharedPort } from "../ports/ports.ts";

export interface TransportOptions {
  readonly privateKey: PrivateKey;
  /** 64 hex digits. */
  readonly presharedKey: string;
  readonly listen: readonly string[];
  /** Addresses to publish instead of those that this node listens on. */
  readonly announce: readonly string[];
  /** True while there are join tokens. Peers that are not members may then request admission. */
  readonly admitUnauthenticated: () => boolean;
  readonly sharedPort?: SharedPort | undefined;
  readonly log: Log;
  readonly clock: Clock;
  readonly random: Random;
}
