/**
 * Finds out whether two daemons run with one identity, and which of them started first. Every hello
 * is checked anew, because the other daemon may have been slow or out of reach at the last one.
 */
import type { Deps, PeerId } from "../ports/ports.ts";

/** Number of boot ids to remember per peer. */
const BOOTS_KEPT = 8;

/** A daemon's own account of its start. */
interface Boot {
  readonly boot_id: string;
  readonly uptime_ms?: number | undefined;
}

/** Is `older` only if the other daemon certainly started before the sender, so that one stays. */
type Twin = "older" | "other";

/** @param identify asks the daemon at the other end of one connection */
export function createTwinCheck(
  { transport, clock }: Pick<Deps, "transport" | "clock">,
  identify: (peer: PeerId, connection: string) => Promise<Boot>,
): (peer: PeerId, bootId: string) => Promise<Twin | undefined> {
  const boots = new Map<PeerId, readonly string[]>();

  /** A restarted daemon never returns to an earlier boot id. Two daemons that alternate do. */
  const alternates = (peer: PeerId, bootId: string): boolean => {
    const known = boots.get(peer) ?? [];
    boots.set(peer, [...known.filter((boot) => boot !== bootId), bootId].slice(-BOOTS_KEPT));
    return known.slice(0, -1).includes(bootId);
  };

  /** Bounds a daemon's start on this node's clock: its answer may have been delayed either way. */
  const inspect = async (peer: PeerId, connection: string) => {
    const askedAt = clock.monotonic();
    const { boot_id: id, uptime_ms } = await identify(peer, connection);
    if (uptime_ms === undefined) return { id };
    return { id, start: { earliest: askedAt - uptime_ms, latest: clock.monotonic() - uptime_ms } };
  };

  /** The former process of a restarted daemon may still have a connection, but does not answer. */
  const running = async (peer: PeerId) => {
    const connections = transport.connectionsTo(peer);
    // A single connection is the sender's.
    if (connections.length < 2) return [];
    const asked = connections.map((one) => inspect(peer, one).catch(() => undefined));
    return (await Promise.all(asked)).filter((daemon) => daemon !== undefined);
  };

  return async (peer, bootId) => {
    const isAlternating = alternates(peer, bootId);
    const daemons = await running(peer);
    const others = daemons.filter(({ id }) => id !== bootId);
    if (others.length === 0) return isAlternating ? "other" : undefined;
    const sender = daemons.find(({ id }) => id === bootId);
    if (sender === undefined) return "other";
    // Earlier versions don't tell their uptime: the oldest connection decides for them.
    const hasOlder = others.some((other) =>
      other.start === undefined || sender.start === undefined
        ? other === daemons[0]
        : other.start.latest < sender.start.earliest,
    );
    return hasOlder ? "older" : "other";
  };
}
