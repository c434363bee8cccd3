/** Lets a node with a cluster secret find, found or join its cluster, and respond to its peers. */
import { errorText, timestampNow } from "../../domain/index.ts";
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
  const { nodeId, config, membership, cluster, clock, queues } = state;
  const checkSecret = async (): Promise<void> => {
    state.formation.secretWarning = await readSecret().then(
      () => undefined,
      (error: unknown) => ({
        code: "config_invalid",
        node_id: nodeId,
        detail: errorText(error),
        advice: "repair the file; until then no node can join through this node",
        since: state.formation.secretWarning?.since ?? timestampNow(clock),
      }),
    );
  };
  await checkSecret();
  opened.push(queues.every("cluster-secret", SECRET_CHECK_MS, checkSecret));
  if (membership.file === undefined) {
    const point = await findMissingMount(config.data_dir);
    if (point !== undefined) {
      // As an empty node it would replace its own member. The mount restarts the daemon.
      const obstacle = `its disk at ${point}, which /etc/fstab names, to be mounted`;
      state.log.warn("this node is in no cluster yet", { waits_for: obstacle });
      state.formation.findObstacle = () => obstacle;
      return;
    }
    await discovery.listen();
  } else if (cluster.members.config() === undefined) {
    // A member whose configuration is unreadable must not respond as an empty node.
    state.formation.findObstacle = () => "its cluster's configuration, which its catalog lacks";
    return;
  }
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
    onLaterMember: (peer) => state.formation.onLaterMember(peer),
    cluster,
    catalog,
    clock,
    random,
    log: state.log.child({ module: "formation" }),
  });
  state.formation.findObstacle = () => formation.waitingFor();
  opened.push(() => formation.stop());
  await formation.start();
}
