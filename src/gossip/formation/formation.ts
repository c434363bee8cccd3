/**
 * Lets nodes with equal settings form one cluster. A node without a cluster asks its peers in
 * rounds, until it has joined a member's cluster or has founded the first cluster. A member
 * responds to such nodes, and checks its peers from time to time.
 */
import { AppError, backoffMs, errorText, majoritySize, untilTick } from "../../domain/index.ts";
import { encodeJson } from "../ports/json-body.ts";
import { Founding } from "./founding.ts";
import { Joining } from "./joining.ts";
import { Memory } from "./memory.ts";
import { decodeRequest, type Request, type Status } from "./messages.ts";
import { findObstacle, hasFailed } from "./obstacles.ts";
import { PeerChecks } from "./peer-checks.ts";
import type { Formation, FormationDeps } from "./ports.ts";
import { survey, type Survey } from "./survey.ts";

const WAITING_BACKOFF = { firstMs: 250, maxMs: 3_000 };
/** For a member that is not connected to all other members. */
const SEARCHING_BACKOFF = { firstMs: 2_000, maxMs: 30_000 };
const CONNECTED_ROUND_MS = 60_000;
/** A waiting node asks this many addresses at once, and no further ones if it finds a member. */
const ADDRESSES_PER_BATCH = 16;
const MAX_CALLERS = 3;
const MAX_LOGGED = 100;

const isMember = ({ status }: { status: Status }): boolean => status.state === "member";

export function createFormation(deps: FormationDeps): Formation {
  const { nodeId, discovery, actions, clock, random, log } = deps;
  const { members, liveness, transport } = deps.cluster;
  const memory = new Memory(deps.catalog);
  const founding = new Founding(deps, memory);
  const joining = new Joining(deps);
  const peerChecks = new PeerChecks(deps);
  const bootId = random.uuid();
  const stopping = new AbortController();
  const { signal } = stopping;
  /** The addresses of the last members that have asked this node. `peers` may not lead to them. */
  const callers = new Map<string, readonly string[]>();
  let obstacle = "the first responses of its peers";
  let rounds = 0;
  let planned: { readonly timer: { cancel(): void }; readonly dueAt: number } | undefined;
  let running: Promise<void> | undefined;
  let off: (() => void)[] = [];

  const state = (): Status["state"] =>
    members.config() !== undefined ? "member" : deps.hasLeft ? "left" : "waiting";

  const hasQuorum = (): boolean => {
    const voters = members.voters()?.nodes ?? [];
    const reached = voters.filter((node) => liveness.isUp(node) && peerChecks.isConnected(node));
    return members.has(nodeId) && reached.length >= majoritySize(voters.length);
  };

  const ownStatus = (): Status => ({
    node_id: nodeId,
    catalog_id: deps.catalogId,
    boot_id: bootId,
    state: state(),
    cluster_id: members.config()?.cluster_id ?? memory.clusterId,
    has_quorum: hasQuorum(),
    addresses: members.config()?.members[nodeId]?.addresses ?? [],
    may_found: deps.bootstrapExpect > 0,
    has_records: state() !== "member" && actions.hasRecords(),
    attempt: founding.attempt,
  });

  const hear = async ({ node_id, state: theirs, cluster_id, addresses }: Status): Promise<void> => {
    if (state() === "member" || theirs !== "member" || cluster_id === undefined) return;
    callers.delete(node_id);
    callers.set(node_id, addresses);
    for (const oldest of [...callers.keys()].slice(0, -MAX_CALLERS)) callers.delete(oldest);
    await memory.noteCluster(cluster_id);
  };

  const respond = async (request: Request): Promise<object> => {
    signal.throwIfAborted();
    if (request.type === "promise") return founding.respond(request.attempt);
    if (request.type === "status") {
      await hear(request.from);
      return ownStatus();
    }
    if (state() !== "member") throw new AppError("not_clustered", `${nodeId} is in no cluster`);
    if (request.type === "token") return { token: await actions.issueToken() };
    await actions.replaceMember(request.node_id);
    return {};
  };

  const surveyUntilMember = async (addresses: readonly string[]): Promise<Survey> => {
    let all: Survey = { responders: [], failures: [] };
    for (let at = 0; at < addresses.length; at += ADDRESSES_PER_BATCH) {
      const batch = addresses.slice(at, at + ADDRESSES_PER_BATCH);
      const { responders, failures } = await survey(discovery, batch, ownStatus(), signal);
      all = {
        responders: [...all.responders, ...responders],
        failures: [...all.failures, ...failures],
      };
      if (responders.some(({ status }) => status.has_quorum)) break;
    }
    return all;
  };

  /** @returns what this node waits for, or undefined if it has joined or founded a cluster */
  const seekCluster = async (): Promise<string | undefined> => {
    // Only a status that was requested after a promise can show that its attempt has failed.
    const { promises } = memory;
    const { addresses, unresolved } = await discovery.resolve();
    const found = await surveyUntilMember([
      ...new Set([...addresses, ...[...callers.values()].flat()]),
    ]);
    const clusterMembers = found.responders.filter(isMember);
    const clusterId = clusterMembers[0]?.status.cluster_id;
    if (clusterId !== undefined) {
      await memory.noteCluster(clusterId);
      return joining.tryToJoin(clusterMembers, signal);
    }
    await memory.dropPromises(
      promises.filter((promise) =>
        found.responders.some(({ status }) => hasFailed(promise, status)),
      ),
    );
    const { bootstrapExpect } = deps;
    const situation = { ...found, unresolved, bootstrapExpect, own: ownStatus() };
    return findObstacle(situation) ?? founding.tryToFound(situation, signal);
  };

  /** Each obstacle is logged once, although obstacles may alternate between rounds. */
  const logged = new Set<string>();
  const waitFor = (next: string): void => {
    obstacle = next;
    if (logged.has(next)) return;
    if (logged.size >= MAX_LOGGED) logged.clear();
    logged.add(next);
    log.info("this node is in no cluster yet", { waits_for: next });
  };

  /** @returns false if no further round is needed, because the daemon restarts as a member */
  const round = async (): Promise<boolean> => {
    const clusterId = members.config()?.cluster_id;
    if (clusterId !== undefined) {
      await peerChecks.round(ownStatus(), signal);
      await memory.noteCluster(clusterId);
      return true;
    }
    const next = await seekCluster();
    if (next !== undefined) waitFor(next);
    else if (state() === "member") rounds = 0;
    else obstacle = "its restart as a member";
    return next !== undefined || state() === "member";
  };

  const nextPauseMs = (): number => {
    // Nodes that start together would otherwise keep disturbing each other's attempts.
    const spread = 0.75 + (random.bytes(1)[0] ?? 0) / 512;
    if (state() !== "member") return backoffMs(WAITING_BACKOFF, ++rounds) * spread;
    if (rounds === 0 || !members.others().every((node) => peerChecks.isConnected(node))) {
      return backoffMs(SEARCHING_BACKOFF, ++rounds) * spread;
    }
    return untilTick(clock, CONNECTED_ROUND_MS * spread);
  };

  const runRound = async (): Promise<void> => {
    let isNeeded = true;
    try {
      isNeeded = await round();
    } catch (error) {
      if (signal.aborted) return;
      if (state() === "waiting") waitFor(`the end of a fault: ${errorText(error)}`);
      else log.debug("the peers could not be checked", { reason: errorText(error) });
    }
    if (state() === "waiting") deps.onObstacle?.(obstacle);
    running = undefined;
    if (isNeeded) plan(nextPauseMs());
  };

  /** Starts a round after that pause, unless a round is due earlier. */
  const plan = (pauseMs: number): void => {
    const dueAt = clock.monotonic() + pauseMs;
    if (signal.aborted || (planned !== undefined && planned.dueAt <= dueAt)) return;
    planned?.timer.cancel();
    const timer = clock.after(pauseMs, () => {
      planned = undefined;
      running = runRound();
    });
    planned = { timer, dueAt };
  };

  const checkPeersSoon = (): void => {
    if (state() !== "member") return;
    rounds = 0;
    if (running === undefined) plan(nextPauseMs());
  };

  const noteOwnCluster = (): void => {
    const clusterId = members.config()?.cluster_id;
    if (clusterId === undefined || clusterId === memory.clusterId) return;
    // Each round repeats a write that has failed.
    memory.noteCluster(clusterId).catch(() => undefined);
    checkPeersSoon();
  };

  return {
    waitingFor: () => (state() === "waiting" ? obstacle : undefined),
    async start() {
      await memory.load();
      discovery.handle(async (body) => encodeJson(await respond(decodeRequest(body))));
      off = [
        members.onChange(noteOwnCluster),
        transport.onConnection((peer, isConnected) => {
          if (!isConnected && members.findNode(peer) !== undefined) checkPeersSoon();
        }),
      ];
      noteOwnCluster();
      if (state() === "waiting") plan(0);
      else checkPeersSoon();
    },
    async stop() {
      stopping.abort(new AppError("peer_unreachable", `${nodeId} is stopping`));
      planned?.timer.cancel();
      for (const unsubscribe of off) unsubscribe();
      await running;
    },
  };
}
