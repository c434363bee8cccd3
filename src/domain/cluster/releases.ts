/**
 * Says which releases may share a cluster: this release and the previous one. Stored forms that
 * were chosen for the sake of earlier releases are still written, because 0.5.0 reads these forms.
 */
import { AppError } from "../base/errors.ts";

/** Oldest and newest version of the protocols between nodes. */
export const WIRE = { min: 1, max: 1 } as const;

/** Level of the records and requests that this release reads. 0.3.0 to 0.5.0 have level 4. */
export const RECORD_LEVEL = 5;

/** The parts of a member's fact that show its release. */
export interface MemberRelease {
  readonly node_id: string;
  readonly record_level?: number | undefined;
  readonly features?: readonly string[] | undefined;
}

/** Reports whether a member has left 0.5.0 behind. Without its fact, that is not known. */
export const isUpgraded = (fact: Pick<MemberRelease, "record_level"> | undefined): boolean =>
  (fact?.record_level ?? 1) >= RECORD_LEVEL;

/**
 * Reports whether records may have a form that 0.5.0 would misread. Members that are down count
 * too, and so does a new member until its fact arrives.
 */
export const areAllUpgraded = (
  members: { others(): readonly string[] },
  nodes: { get(nodeId: string): MemberRelease | undefined },
): boolean => members.others().every((nodeId) => isUpgraded(nodes.get(nodeId)));

/**
 * Refuses what 0.5.0 would ignore or misread, if one of these members runs it.
 * @param subject such as `hiding the guest's loopback`
 * @throws AppError upgrade_incomplete
 */
export function assertUpgraded(facts: readonly MemberRelease[], subject: string): void {
  const nodes = facts.filter((fact) => !isUpgraded(fact)).map(({ node_id }) => node_id);
  if (nodes.length === 0) return;
  const text = `${subject} needs 0.6.0: upgrade ${nodes.join(", ")}`;
  throw new AppError("upgrade_incomplete", text, { meta: { nodes } });
}

/** Each node publishes this list. 0.5.0 takes a member that lacks an entry for an earlier release. */
export const FEATURES = [
  "idle_timeouts",
  "cube_api",
  "disk_layers",
  "containers",
  "disk_commits",
  "published_ports",
  "mounts",
  "shared_parts",
  "secret_rules",
  "step_restrictions",
  "volume_backups",
  "network_operations",
  "handovers",
  "shared_address",
  "pruning",
  "dropped_images",
  "shared_metadata",
  "live_voters",
  "absent_deletions",
  "suspensions",
  "mac_addresses",
  "subpaths",
  "project_restrictions",
  "rule_changes",
  "hidden_localhost",
] as const;

/** Reports whether a node's fact is from before the previous release, which added this feature. */
export const isTooOld = ({ features }: { features?: readonly string[] | undefined }): boolean =>
  features?.includes("project_restrictions") !== true;

/** Reports whether a node enforces the policies and suspensions of projects. */
export const enforcesRestrictions = (
  node: { readonly features?: readonly string[] | undefined } | undefined,
): boolean => node?.features?.includes("project_restrictions") === true;

/** Reports whether a node adds a request's rules to those that exist. 0.5.0 replaces them. */
export const changesRules = ({
  features,
}: {
  readonly features?: readonly string[] | undefined;
}): boolean => features?.includes("rule_changes") === true;

/** @throws AppError upgrade_incomplete */
export function assertChangesRules(node: {
  readonly node_id: string;
  readonly features?: readonly string[] | undefined;
}): void {
  if (changesRules(node)) return;
  const text = `node ${node.node_id} runs a release that would drop the present rules: upgrade it, or send that node the complete rules`;
  throw new AppError("upgrade_incomplete", text, { meta: { nodes: [node.node_id] } });
}

export const UNENFORCED_REASON =
  "runs a release that ignores the policies and suspensions of projects";

export const TOO_OLD_REASON =
  "runs 0.4.0 or earlier, which cannot be in one cluster with 0.6.0: " +
  "upgrade every node to 0.5.0 first, or stop all nodes and upgrade them together";

/** @param subject such as `node a` */
export const tooOldText = (subject: string): string => `${subject} ${TOO_OLD_REASON}`;
