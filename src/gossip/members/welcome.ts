/**
 * Exchanges hellos on every new connection and from time to time. A node that was removed, whose
 * identity is in use twice, or whose clock is wrong learns it this way, and so does its peer.
 */
import {
  AppError,
  LIMITS,
  errorText,
  isAppError,
  isTooOld,
  TOO_OLD_ADVICE,
  untilTick,
  type ErrorCode,
} from "../../domain/index.ts";
import { ANOTHER_NODE } from "./advice.ts";
import { addressesToPublish } from "./addresses.ts";
import type { Admission } from "./admission.ts";
import { pickOne } from "../ports/pick.ts";
import type { Deps, PeerId } from "../ports/ports.ts";
import type { Warnings } from "./warnings.ts";

/** Shortest time between two hellos to a peer that reconnects often. */
const AGAIN_MS = 5_000;
/**
 * Interval for sending a hello to one more peer, because clocks drift and two daemons with one
 * identity must both be heard. Peers with a warning always get a hello, so that the warning ends
 * soon after the problem.
 */
const ROUND_MS = 20_000;
/** Interval for checking this node's published addresses and its clock. */
const CHECK_MS = 5_000;
/**
 * Shortest time between two changes of the published addresses, because every member stores them.
 */
const REPUBLISH_MS = 10 * 60_000;

const LEAVE = "`templatecenter cluster leave` lets this node continue alone, with its snapshots";
const ADVICE: Partial<Record<ErrorCode, string>> = {
  node_removed: LEAVE,
  not_a_member: LEAVE,
  cluster_mismatch: "the addresses of this node's members lead to another cluster",
  identity_copied: `stop the copy. ${ANOTHER_NODE}`,
  clock_skew: "set the clocks of both hosts by NTP",
  upgrade_incomplete: TOO_OLD_ADVICE,
};

const REMOVAL_ADVICE = new Map<unknown, string>([
  ["absent", "it joins again by itself, with its sandboxes and volumes, once there is a quorum"],
  [
    "replaced",
    "it keeps its data. Run `templatecenter cluster leave`, and restart it: with a cluster secret " +
      "it takes its name back if the new member is down. Otherwise give it another --node-id",
  ],
]);

const isSameSet = (a: readonly string[], b: readonly string[]): boolean =>
  a.length === b.length && a.every((address) => b.includes(address));

export interface WelcomeDeps extends Deps {
  readonly admission: Admission;
  readonly warnings: Warnings;
  /** Called when another daemon ran with this node's identity before this one started. */
  readonly onCopy: (error: AppError) => void;
  readonly identity: IdentityCheck;
}

/** Reports whether this is certainly the only daemon with this node's identity. */
export interface IdentityCheck {
  isVerified(): boolean;
  /** Call this after a member has confirmed that no other daemon has the identity. */
  markVerified(): Promise<void>;
}

export function createWelcome(deps: WelcomeDeps): {
  start(): void;
  stop(): void;
  /** Addresses of this node that the cluster's record lacks. Its fact contains them. */
  unpublished(): readonly string[];
} {
  const { transport, members, clock, log, admission, warnings, identity } = deps;
  const helloSentAt = new Map<PeerId, number>();
  let off: (() => void)[] = [];
  let timers: { cancel(): void }[] = [];
  let stopped = false;
  const every = (index: number, milliseconds: number, work: () => unknown): void => {
    if (stopped) return;
    timers[index] = clock.after(untilTick(clock, milliseconds), () => {
      void work();
      every(index, milliseconds, work);
    });
  };
  let publishedAt = -REPUBLISH_MS;
  const unpublished = (): readonly string[] => {
    const own = addressesToPublish(transport.addresses());
    const known = members.config()?.members[members.self]?.addresses ?? own;
    if (isSameSet(own, known)) return [];
    const isFound = own.some((address) => known.includes(address));
    return isFound && clock.monotonic() - publishedAt < REPUBLISH_MS ? [] : own;
  };
  const publishAddresses = async (): Promise<void> => {
    const own = unpublished();
    if (own.length === 0) return;
    try {
      await admission.updateAddresses(own);
      publishedAt = clock.monotonic();
    } catch (error) {
      log.debug("this node's addresses could not be published yet", { reason: errorText(error) });
    }
  };
  let offsetMs = clock.now() - clock.monotonic();
  /** After the clock was set, it is compared with the clocks of all members at once. */
  const checkClock = (): void => {
    const before = offsetMs;
    offsetMs = clock.now() - clock.monotonic();
    const seconds = Math.round((offsetMs - before) / 1_000);
    if (Math.abs(offsetMs - before) <= LIMITS.clockSkewMs) return;
    log.warn("the clock of this host was set", { by_seconds: seconds });
    helloSentAt.clear();
    sendHelloToAll();
  };
  const sendHelloToAll = (): void => {
    for (const peer of transport.connections()) void sendHello(peer);
  };
  const sendHelloToSome = (): void => {
    const peers = transport.connections();
    const doubtful = new Set(warnings.list().map(({ node_id }) => node_id));
    const chosen = new Set(peers.filter((peer) => doubtful.has(members.findNode(peer) ?? peer)));
    const anyPeer = pickOne(deps.random, peers);
    if (anyPeer !== undefined) chosen.add(anyPeer);
    for (const peer of chosen) void sendHello(peer);
  };
  const sendHello = async (peer: PeerId): Promise<void> => {
    const last = helloSentAt.get(peer);
    // A joining node has nothing to report yet.
    if (members.findNode(peer) === undefined || peer === transport.peerId) return;
    if (last !== undefined && clock.monotonic() - last < AGAIN_MS) return;
    helloSentAt.set(peer, clock.monotonic());
    const node = members.findNode(peer) ?? peer;
    try {
      await admission.hello(peer);
      await markVerified();
      warnings.clear(`asked ${node}`);
    } catch (error) {
      // The identity was checked even if the clocks differ too much.
      if (isAppError(error, "clock_skew")) await markVerified();
      if (judge("asked", node, error)) return;
      log.debug("a peer did not respond to the hello", { node, reason: errorText(error) });
    }
  };
  const markVerified = async (): Promise<void> => {
    if (identity.isVerified()) return;
    await identity.markVerified().catch((error: unknown) => {
      log.warn("the identity check could not be stored: the next start repeats it", {
        reason: errorText(error),
      });
    });
  };
  /** @returns true if the operator has to know about the error */
  const judge = (side: "asked" | "heard", node: string, error: unknown): boolean => {
    if (!isAppError(error)) return false;
    const { code, message: detail } = error;
    const advice = REMOVAL_ADVICE.get(error.meta["removal"]) ?? ADVICE[code];
    // The node was removed meanwhile. It would get no further hello, and the warning would never
    // end.
    if (advice === undefined || !members.has(node)) return false;
    warnings.raise(`${side} ${node}`, { code, node_id: node, detail, advice });
    // If two daemons run, the daemon at an unverified location is the copy.
    const isCopy = side === "asked" && code === "identity_copied" && !identity.isVerified();
    if (error.meta["newcomer"] === true || isCopy) {
      deps.onCopy(new AppError(code, `${detail}. ${ANOTHER_NODE}`, { cause: error }));
    }
    return true;
  };
  let isMember = true;
  const followMembers = (): void => {
    // The warnings about this node's removal end with its return.
    const hasReturned = !isMember && members.has(members.self);
    isMember = members.has(members.self);
    warnings.keepOnly((node) => !hasReturned && members.has(node));
  };
  return {
    unpublished,
    start() {
      isMember = members.has(members.self);
      off = [
        transport.onConnection((peer, connected) => {
          if (connected) void sendHello(peer);
        }),
        members.onChange(followMembers),
        // A member's fact shows its release, and may arrive after the first hello.
        deps.catalog.subscribe(({ kind, owner }) => {
          const fact = kind === "node" ? deps.catalog.get(owner, kind, owner)?.value : undefined;
          const peer = fact !== undefined && isTooOld(fact) ? members.findPeer(owner) : undefined;
          if (peer === undefined) return;
          helloSentAt.delete(peer);
          void sendHello(peer);
        }),
      ];
      admission.onHello((peer, problem) => {
        const node = members.findNode(peer) ?? peer;
        if (problem === undefined) warnings.clear(`heard ${node}`);
        else judge("heard", node, problem);
      });
      every(0, ROUND_MS, sendHelloToSome);
      // These peers connected before this listener existed.
      sendHelloToAll();
      every(1, CHECK_MS, () => {
        if (!identity.isVerified()) sendHelloToAll();
        checkClock();
        return publishAddresses();
      });
      void publishAddresses();
    },
    stop() {
      stopped = true;
      for (const timer of timers) timer.cancel();
      timers = [];
      for (const undo of off.splice(0)) undo();
    },
  };
}
