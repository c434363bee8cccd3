/**
 * The gate between releases. Only 0.5.0 may share a cluster with this release, and whatever is done
 * or refused for its sake asks `isUpgraded`, `areAllUpgraded` or `assertUpgraded`. The next release
 * finds that code by these names, and deletes it.
 */
import { AppError } from "../base/errors.ts";

/** Oldest and newest version of the protocols between nodes. */
export const WIRE = { min: 1, max: 1 } as const;

/** Level of the records and requests that this release reads. 0.3.0 to 0.5.0 have level 4. */
export const RECORD_LEVEL = 5;

/** 0.5.0 looks for these entries in a member's fact. Without them it takes the member for older. */
export const FEATURES = [
  "handovers",
  "pruning",
  "dropped_images",
  "shared_metadata",
  "live_voters",
  "absent_deletions",
  "suspensions",
  "mac_addresses",
  "subpaths",
  "project_restrictions",
] as const;

/** Without this field, 0.5.0 takes a join token for one of 0.4.0, and compares no records. */
export const JOIN_TOKEN_FEATURES = { compares: true } as const;

/** 0.5.0 has added this protocol. It shows a node's release before that node has sent anything. */
export const REQUIRED_PROTOCOL = "project-suspension";

/** The parts of a node's fact, or of its request to join, that show its release. */
interface Release {
  readonly record_level?: number | undefined;
  readonly features?: readonly string[] | undefined;
}

export interface MemberRelease extends Release {
  readonly node_id: string;
}

/** Reports whether a member has left 0.5.0 behind. Without its fact, that is not known. */
export const isUpgraded = (fact: Release | undefined): boolean =>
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

/**
 * 0.5.0 reads neither a sandbox nor a build's job that has a longer label.
 * @throws AppError upgrade_incomplete
 */
export function assertLabelsKnown(
  labels: Readonly<Record<string, string>> | undefined,
  listMembers: () => readonly MemberRelease[],
): void {
  const [name] = Object.entries(labels ?? {}).find(([, value]) => value.length > 4_096) ?? [];
  if (name !== undefined)
    assertUpgraded(listMembers(), `the label ${name}, with more than 4096 characters,`);
}

/**
 * 0.5.0 refuses a saved guest whose description has an unknown key. Without the size limit, the
 * guest can grow to the size of its machine, which quotas and admission check as usual.
 */
export function toSentDescription(
  description: Readonly<Record<string, number>>,
  isClusterUpgraded: boolean,
): Readonly<Record<string, number>> {
  const { max_cpus: _cpus, max_memory_mib: _memory, ...known } = description;
  return isClusterUpgraded ? description : known;
}

/** Reports whether a node runs 0.4.0 or earlier. Only a feature tells those from 0.5.0. */
export const isTooOld = (node: Release): boolean =>
  !isUpgraded(node) && node.features?.includes("project_restrictions") !== true;

export const TOO_OLD_REASON =
  "runs 0.4.0 or earlier, which cannot be in one cluster with 0.6.0: " +
  "upgrade every node to 0.5.0 first, or stop all nodes and upgrade them together";

export const TOO_OLD_ADVICE = "stop that node, and start it again with 0.5.0 or 0.6.0";

/** @param subject such as `node a` */
export const tooOldText = (subject: string): string => `${subject} ${TOO_OLD_REASON}`;

/** The response to a node that is too old. 0.1.0 shows the messages of only a few codes. */
export const tooOldRefusal = (nodeId: string): AppError =>
  new AppError("cluster_mismatch", tooOldText(`node ${nodeId}`));

/**
 * Admits a node of 0.5.0 only during the upgrade. Afterwards the cluster has records in which that
 * node would overlook restrictions.
 * @param others the facts of the other members
 * @throws AppError cluster_mismatch, upgrade_incomplete
 */
export function assertReleaseMayJoin(applicant: MemberRelease, others: readonly Release[]): void {
  if (isTooOld(applicant)) throw tooOldRefusal(applicant.node_id);
  if (others.every(isUpgraded)) assertUpgraded([applicant], "joining an upgraded cluster");
}
