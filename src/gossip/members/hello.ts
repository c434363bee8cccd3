/**
 * Implements `hello`, which two members exchange when they connect, and from time to time: whether
 * each still counts as a member, whether an identity is in use twice, whether their releases fit
 * together, and how far the clocks differ.
 */
import { z } from "zod";
import {
  AppError,
  isTooOld,
  tooOldRefusal,
  tooOldText,
  type ClusterConfig,
} from "../../domain/index.ts";
import { checkSkew, findAbsent } from "./admit.ts";
import { decodeAdmission, encodeAdmission } from "./admission-messages.ts";
import { requestPeer } from "../ports/request.ts";
import type { Deps, PeerId, PeerRequestOptions, RequestOptions } from "../ports/ports.ts";
import { createDuplicateCheck } from "./duplicate-identity.ts";
import { findSuspended } from "./suspensions.ts";

/** A daemon that is up responds at once. */
const CHECK_TIMEOUT_MS = 2_000;

export const helloSchema = z.looseObject({
  v: z.literal(1),
  type: z.literal("hello"),
  cluster_id: z.string().max(256),
  boot_id: z.string().max(64),
  /** Wall-clock time in milliseconds. */
  now: z.number(),
  /** Marks a member's check for a second daemon, which must not cause a check in return. */
  check: z.boolean().optional(),
});
type HelloBody = z.infer<typeof helloSchema>;
export const responseSchema = z.looseObject({
  v: z.literal(1),
  status: z.enum(["member", "removed", "unknown"]),
  /** With `removed`: the node was only absent, or a new member has its name. */
  removal: z.enum(["absent", "replaced"]).optional().catch(undefined),
  cluster_id: z.string(),
  boot_id: z.string(),
  /**
   * Decides which of two daemons with one identity stays. A node that is too old may omit it, and
   * must still get its refusal.
   */
  uptime_ms: z.number().nonnegative().default(Infinity),
  /**
   * Set if another daemon runs with the sender's identity. With `newcomer`, the other daemon
   * started first.
   */
  conflict: z.boolean(),
  newcomer: z.boolean().optional(),
  now: z.number(),
});
export type HelloResponse = z.infer<typeof responseSchema>;

export interface HelloDeps extends Deps {
  /** Random id of each start of the daemon. */
  readonly bootId: string;
  /** Reports whether the data folder is from another host, and no member has confirmed it yet. */
  readonly isInDoubt?: () => boolean;
}

export interface Hello {
  /**
   * @throws AppError node_removed, cluster_mismatch, identity_copied, clock_skew, not_a_member,
   *   peer_unreachable, upgrade_incomplete
   */
  request(peer: PeerId, options: RequestOptions): Promise<HelloResponse>;
  respond(from: PeerId, body: HelloBody): Promise<Uint8Array>;
  /** Called after a member's hello, with the problem or undefined. */
  onHeard: (peer: PeerId, problem: AppError | undefined) => void;
}

const REMOVALS = {
  absent: "this node was removed from the cluster because it was away for too long",
  replaced: "this node was removed from the cluster, and a new member has its name",
} as const;

function findRemoval(config: ClusterConfig | undefined, peer: PeerId): HelloResponse["removal"] {
  if (findSuspended(config, peer) !== undefined) return "absent";
  const removed = config?.removed[peer];
  if (config === undefined || removed === undefined) return undefined;
  if (config.members[removed.node_id] !== undefined) return "replaced";
  return findAbsent(config, peer) === undefined ? undefined : "absent";
}

export function createHello(deps: HelloDeps): Hello {
  const { transport, members, clock } = deps;
  const startedAt = clock.monotonic();
  // A daemon whose identity is unverified yields to any other daemon, which therefore must not be
  // made to yield as well.
  const uptimeMs = () => (deps.isInDoubt?.() === true ? 0 : clock.monotonic() - startedAt);

  const exchange = async (peer: PeerId, options: PeerRequestOptions, check = false) => {
    const clusterId = members.config()?.cluster_id ?? "";
    const body = {
      type: "hello",
      cluster_id: clusterId,
      boot_id: deps.bootId,
      now: clock.now(),
      check,
    };
    const read = (response: Uint8Array) => decodeAdmission(responseSchema, response);
    const request = { to: peer, protocol: "join", body: encodeAdmission(body), read } as const;
    return requestPeer(transport, request, options);
  };

  const findDuplicate = createDuplicateCheck(deps, (peer, connection) =>
    exchange(peer, { timeoutMs: CHECK_TIMEOUT_MS, connection }, true),
  );

  const findProblem = (from: PeerId, body: HelloBody, conflict: boolean): AppError | undefined => {
    if (conflict) {
      const node = members.findNode(from) ?? from;
      return new AppError("identity_copied", `two daemons run with the identity of ${node}`);
    }
    try {
      checkSkew(clock.now(), body.now);
      return undefined;
    } catch (error) {
      return error as AppError;
    }
  };

  /**
   * The hellos of all releases are alike, so the member's fact decides. A fact from before the
   * daemon's start does not count, because the member may have been upgraded since.
   */
  const runsTooOld = (nodeId: string, { now, uptime_ms }: HelloResponse): boolean => {
    const fact = deps.catalog.get(nodeId, "node", nodeId)?.value;
    if (fact === undefined || !isTooOld(fact)) return false;
    return Date.parse(fact.started_at) >= now - uptime_ms;
  };
  /** By peer: the boot id of its last daemon that was too old. */
  const tooOldBoots = new Map<PeerId, string>();

  const hello: Hello = {
    onHeard: () => undefined,
    async request(peer, options) {
      const response = await exchange(peer, options);
      if (response.status === "removed") {
        const { removal } = response;
        const text = removal ? REMOVALS[removal] : "this node was removed from the cluster";
        throw new AppError("node_removed", text, { meta: { removal } });
      }
      if (response.cluster_id === "") {
        // The node was admitted a moment ago and is restarting.
        throw new AppError("peer_unreachable", "the node is joining the cluster and restarts");
      }
      const clusterId = members.config()?.cluster_id ?? "";
      if (response.cluster_id !== clusterId) throw new AppError("cluster_mismatch");
      if (response.conflict) {
        throw new AppError("identity_copied", "another daemon runs with this node's identity", {
          meta: { newcomer: response.newcomer === true },
        });
      }
      const nodeId = members.findNode(peer) ?? peer;
      if (runsTooOld(nodeId, response)) {
        tooOldBoots.set(peer, response.boot_id);
        throw new AppError("upgrade_incomplete", tooOldText(`node ${nodeId}`));
      }
      checkSkew(clock.now(), response.now);
      return response;
    },
    async respond(from, body) {
      if (tooOldBoots.get(from) === body.boot_id)
        throw tooOldRefusal(members.findNode(from) ?? from);
      const config = members.config();
      const isKnown = members.findNode(from) !== undefined;
      // Only members are checked, so that unauthenticated peers can't fill this node's memory.
      const isJudged = isKnown && body.check !== true;
      const duplicate = isJudged ? await findDuplicate(from, body.boot_id) : undefined;
      const conflict = duplicate !== undefined;
      // The hello of a daemon that may have exited neither raises a warning nor clears one.
      const isCurrent = duplicate?.isConfirmed !== false;
      if (isJudged && isCurrent) hello.onHeard(from, findProblem(from, body, conflict));
      const isRemoved = (config?.removed[from] ?? findSuspended(config, from)) !== undefined;
      return encodeAdmission({
        status: isKnown ? "member" : isRemoved ? "removed" : "unknown",
        removal: findRemoval(config, from),
        cluster_id: config?.cluster_id ?? "",
        boot_id: deps.bootId,
        uptime_ms: uptimeMs(),
        conflict,
        newcomer: duplicate?.isOtherOlder === true,
        now: clock.now(),
      });
    },
  };
  return hello;
}
