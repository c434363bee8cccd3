/** Lets a node with a cluster secret find, found or join its cluster, and respond to its peers. */
import {
  createDiscovery,
  createFormation,
  type Discovery,
  type TcpDiscovery,
} from "../../gossip/index.ts";
import { followClusterSecret } from "../host/cluster-secret.ts";
import { findMissingMount } from "../host/missing-mounts.ts";
import type { DaemonDeps } from "./deps.ts";
import type { Control } from "./services.ts";
import type { Closers, State } from "./state.ts";

/** A member rarely uses the secret, so a bad file is noticed by this check. */
const SECRET_CHECK_MS = 10_000;

export interface SecretChannel {
  readonly discovery: TcpDiscovery;
  readonly readSecret: () => Promise<string>;
}

/** Returns undefined for a node without a secret. */
export function createSecretChannel({ config, clock, log }: DaemonDeps): SecretChannel | undefined {
  const { cluster_secret_file: path, p2p_listen: listen, peers } = config;
  if (path === "") return undefined;
  const own = log.child({ module: "formation" });
  const readSecret = followClusterSecret(path, own);
  return { readSecret, discovery: createDiscovery({ listen, peers, readSecret, clock, log: own }) };
}

/** @throws AppError config_invalid if this node cannot listen for its peers */
export async function startFormation(
  state: State,
  { discovery, readSecret }: SecretChannel,
  control: Pick<Control, "membershipActions">,
  opened: Closers,
): Promise<void> {
  const { config, membership, formation, queues, log } = state;
  const checkSecret = () => formation.checkSecret(readSecret);
  await checkSecret();
  opened.push(queues.every("cluster-secret", SECRET_CHECK_MS, checkSecret));
  const isMember = membership.file !== undefined;
  const obstacle = await formation.findLocalObstacle(isMember, () =>
    findMissingMount(config.data_dir),
  );
  if (obstacle !== undefined) {
    log.warn("this node is in no cluster yet", { waits_for: obstacle });
    return formation.noteObstacle(obstacle);
  }
  if (!isMember) await discovery.listen();
  await runFormation(state, discovery, control, opened);
}

/** Runs the formation over any discovery. The simulation supplies its own. */
export async function runFormation(
  state: State,
  discovery: Discovery,
  { membershipActions }: Pick<Control, "membershipActions">,
  opened: Closers,
): Promise<void> {
  const { nodeId, config, membership, cluster, catalog, clock, random } = state;
  const formation = createFormation({
    nodeId,
    catalogId: membership.catalogId,
    bootstrapExpect: config.bootstrap_expect,
    hasLeft: state.formation.hasLeft,
    discovery,
    actions: membershipActions,
    onLaterMember: (peer) => state.formation.noteLaterMember(peer),
    onObstacle: (obstacle) => state.formation.noteObstacle(obstacle),
    cluster,
    catalog,
    clock,
    random,
    log: state.log.child({ module: "formation" }),
  });
  opened.push(() => formation.stop());
  await formation.start();
}
