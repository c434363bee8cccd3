/**
 * Finds out whether two daemons run with one identity, and which of them started first. Every hello
 * is checked anew, because the other daemon may have been slow or unreachable at the last hello.
 *
 * A hello proves only that its sender had started: it may be handled long after the sender has
 * exited, and after the hello of the sender's successor. Only the response to a request proves that
 * a daemon ran after that request was sent.
 */
import type { Deps, PeerId } from "../ports/ports.ts";

const MAX_BOOTS_PER_PEER = 8;

/** A daemon's own account of its start. */
interface BootResponse {
  readonly boot_id: string;
  readonly uptime_ms: number;
}

/** One start of a daemon. The numbers count the hellos that this node has handled. */
interface Boot {
  readonly id: string;
  /** The daemon had started before this hello. */
  readonly startedBefore: number;
  /** The daemon still ran after this hello; 0 until it has responded. */
  ranAfter: number;
}

export interface DuplicateIdentity {
  /** The other daemon certainly started before the sender, and therefore stays. */
  readonly isOtherOlder: boolean;
  /**
   * The sender has responded too. Otherwise it may have exited before the other daemon started. The
   * sender is informed in both cases, because it only receives the response if it still runs.
   */
  readonly isConfirmed: boolean;
}

/** @param identify sends a request to the daemon at the other end of one connection */
export function createDuplicateCheck(
  { transport, clock }: Pick<Deps, "transport" | "clock">,
  identify: (peer: PeerId, connection: string) => Promise<BootResponse>,
): (peer: PeerId, bootId: string) => Promise<DuplicateIdentity | undefined> {
  /** By peer; the sender of the latest hello comes last. */
  const boots = new Map<PeerId, readonly Boot[]>();
  let hellos = 0;

  /** Bounds a daemon's start on this node's clock: the request or the response may be delayed. */
  const inspect = async (peer: PeerId, connection: string) => {
    const sentAt = clock.monotonic();
    const { boot_id: id, uptime_ms } = await identify(peer, connection);
    return { id, start: { earliest: sentAt - uptime_ms, latest: clock.monotonic() - uptime_ms } };
  };

  /** The previous process of a restarted daemon may still have a connection, but is silent. */
  const findRunning = async (peer: PeerId, connections: readonly string[]) => {
    const responses = connections.map((connection) =>
      inspect(peer, connection).catch(() => undefined),
    );
    return (await Promise.all(responses)).filter((daemon) => daemon !== undefined);
  };

  return async (peer, bootId) => {
    const hello = ++hellos;
    const known = boots.get(peer) ?? [];
    const boot = known.find(({ id }) => id === bootId) ?? {
      id: bootId,
      startedBefore: hello,
      ranAfter: 0,
    };
    const otherBoots = known.filter((other) => other !== boot);
    boots.set(peer, [...otherBoots, boot].slice(-MAX_BOOTS_PER_PEER));
    const hasChanged = known.length > 0 && known.at(-1) !== boot;
    const connections = transport.connectionsTo(peer);
    // A single connection is the sender's.
    if (!hasChanged && connections.length < 2) return undefined;

    // Two daemons can also replace each other's connection, so that only one is ever connected.
    const alternates =
      hasChanged && otherBoots.some((other) => other.ranAfter >= boot.startedBefore);
    const daemons = await findRunning(peer, connections);
    const sender = daemons.find(({ id }) => id === bootId);
    if (sender !== undefined) boot.ranAfter = Math.max(boot.ranAfter, hello);
    const others = daemons.filter(({ id }) => id !== bootId);
    if (others.length === 0 && !alternates) return undefined;
    if (sender === undefined) return { isOtherOlder: false, isConfirmed: false };
    const isOtherOlder = others.some((other) => other.start.latest < sender.start.earliest);
    return { isOtherOlder, isConfirmed: true };
  };
}
