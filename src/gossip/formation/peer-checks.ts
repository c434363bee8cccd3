/**
 * A member asks a few of its peers in turn. That reconnects members whose addresses have changed,
 * tells empty nodes of the cluster, and finds a second cluster or a peer with another secret.
 */
import { errorText } from "../../domain/index.ts";
import type { Status } from "./messages.ts";
import type { FormationDeps } from "./ports.ts";
import { hostAndPort, survey, type Responder } from "./survey.ts";

const ADDRESSES_PER_ROUND = 4;
const DIAL_TIMEOUT_MS = 10_000;
/** Nodes get a new secret one after another, so a difference is reported only when it lasts. */
const OTHER_SECRET_GRACE_MS = 5 * 60_000;

export class PeerChecks {
  readonly #deps: FormationDeps;
  /** Addresses with a problem, and the monotonic time at which the problem was found. */
  readonly #problems = new Map<string, number>();
  #position: number;

  constructor(deps: FormationDeps) {
    this.#deps = deps;
    // Members begin at different addresses, so that no peer gets the requests of all at once.
    this.#position = deps.random.bytes(1)[0] ?? 0;
  }

  /** Reports whether this member is connected to that member. */
  isConnected(nodeId: string): boolean {
    const { members, transport } = this.#deps.cluster;
    const peer = members.findPeer(nodeId);
    return (
      peer !== undefined && (nodeId === members.self || transport.connections().includes(peer))
    );
  }

  async round(own: Status, signal: AbortSignal): Promise<void> {
    const { discovery } = this.#deps;
    const addresses = [...(await discovery.resolve()).addresses].sort();
    for (const address of this.#problems.keys()) {
      if (!addresses.includes(address)) this.#clear(address);
    }
    const start = this.#position % Math.max(1, addresses.length);
    const next = [...addresses.slice(start), ...addresses.slice(0, start)];
    this.#position = start + ADDRESSES_PER_ROUND;
    const asked = new Set([...next.slice(0, ADDRESSES_PER_ROUND), ...this.#problems.keys()]);

    const { responders, failures } = await survey(discovery, [...asked], own, signal);
    for (const { address, hasOtherSecret } of failures) {
      if (hasOtherSecret) this.#noteOtherSecret(address);
      else this.#clear(address);
    }
    await Promise.all(responders.map((responder) => this.#check(responder, own, signal)));
  }

  async #check({ address, status }: Responder, own: Status, signal: AbortSignal): Promise<void> {
    const { cluster, clock, log } = this.#deps;
    const { node_id, cluster_id, state } = status;
    if (state === "member" && cluster_id !== own.cluster_id) {
      this.#problems.set(address, clock.monotonic());
      cluster.warnings.raise(`peer ${address}`, {
        code: "cluster_mismatch",
        node_id,
        detail: `${node_id} at ${hostAndPort(address)} has this cluster's secret, but is a member of the cluster ${String(cluster_id)}`,
        advice: "let the nodes of one cluster leave, or give each cluster its own secret and peers",
      });
      return;
    }
    this.#clear(address);
    if (state !== "member" || this.isConnected(node_id)) return;
    try {
      const peer = await cluster.transport.dial([address], { timeoutMs: DIAL_TIMEOUT_MS, signal });
      const isUnknown = cluster.members.findNode(peer) === undefined;
      if (isUnknown && status.has_quorum && !own.has_quorum) this.#deps.onLaterMember?.(peer);
    } catch (error) {
      log.debug("a peer could not be dialled", { node: node_id, reason: errorText(error) });
    }
  }

  #noteOtherSecret(address: string): void {
    const { cluster, clock } = this.#deps;
    const since = this.#problems.get(address) ?? clock.monotonic();
    this.#problems.set(address, since);
    if (clock.monotonic() - since < OTHER_SECRET_GRACE_MS) return;
    cluster.warnings.raise(`peer ${address}`, {
      code: "cluster_mismatch",
      node_id: hostAndPort(address),
      detail: `the peer at ${hostAndPort(address)} does not have this node's cluster secret`,
      advice: "give all nodes the same cluster_secret_file, or correct peers",
    });
  }

  #clear(address: string): void {
    this.#problems.delete(address);
    this.#deps.cluster.warnings.clear(`peer ${address}`);
  }
}
