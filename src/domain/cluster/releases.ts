/** Says which releases may share a cluster: this release and the previous one. */

/** Oldest and newest version of the protocols between nodes. */
export const WIRE = { min: 1, max: 1 } as const;

/** Level of the records that this release reads. */
export const RECORD_LEVEL = 4;
/** Level of the previous release, which stays when a new kind of record raises RECORD_LEVEL. */
const PREVIOUS_LEVEL = 4;

/** Each node publishes this list. 0.3.0 takes a member without the first four for 0.2.0. */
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
] as const;

/** 0.3.0 would run a sandbox without its `mounts`, and brings no volume to a sandbox. */
export const supportsMounts = (
  node: { features?: readonly string[] | undefined } | undefined,
): boolean => node?.features?.includes("mounts") === true;

/** Reports whether a node is up, and shares its page and its idempotency keys with the others. */
export const sharesAddress = (
  node: { healthy: boolean; features?: readonly string[] | undefined } | undefined,
): boolean => node?.healthy === true && node.features?.includes("shared_address") === true;

/** Reports whether a node's fact or its request to join is from before the previous release. */
export const isTooOld = ({ record_level = 1 }: { record_level?: number | undefined }): boolean =>
  record_level < PREVIOUS_LEVEL;

/** @param subject such as `node a` */
export const tooOldText = (subject: string): string =>
  `${subject} runs 0.2.0 or earlier, which cannot be in one cluster with 0.4.0: ` +
  "upgrade every node to 0.3.0 first, or stop all nodes and upgrade them together";
