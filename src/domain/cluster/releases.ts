/** Says which releases may share a cluster: this release and the previous one. */
import { AppError } from "../base/errors.ts";

/** Oldest and newest version of the protocols between nodes. */
export const WIRE = { min: 1, max: 1 } as const;

/** Level of the records that this release reads. */
export const RECORD_LEVEL = 4;
/** Level of the previous release, which stays when a new kind of record raises RECORD_LEVEL. */
const PREVIOUS_LEVEL = 4;

/** What this release can do, and 0.2.0 cannot. Each node publishes the list in its fact. */
export const FEATURES = ["idle_timeouts", "cube_api", "disk_layers", "containers"] as const;

export const hasFeature = (
  { features = [] }: { readonly features?: readonly string[] | undefined },
  feature: (typeof FEATURES)[number],
): boolean => features.includes(feature);

/** Follows the id of a node without the feature `idle_timeouts`. */
export const NO_IDLE_TIMEOUTS = "runs 0.2.0, which has no idle timeouts";

/** Follows the id of a node without the feature `containers`. */
export const NO_CONTAINERS = "runs 0.2.0, which lacks the options of containers";

/** For what every member must be able to read. @throws AppError driver_unsupported */
export function assertAllUpgraded(
  nodes: readonly (Parameters<typeof hasFeature>[0] & { readonly node_id: string })[],
  what: string,
): void {
  const old = nodes.find((node) => !hasFeature(node, "containers"));
  if (old === undefined) return;
  throw new AppError(
    "driver_unsupported",
    `node ${old.node_id} runs 0.2.0: upgrade it for ${what}`,
  );
}

/** Reports whether a node's fact or its request to join is from before the previous release. */
export const isTooOld = ({ record_level = 1 }: { record_level?: number | undefined }): boolean =>
  record_level < PREVIOUS_LEVEL;

/** @param subject such as `node a` */
export const tooOldText = (subject: string): string =>
  `${subject} runs 0.2.0 or earlier, which cannot be in one cluster with 0.4.0: ` +
  "upgrade every node to 0.3.0 first, or stop all nodes and upgrade them together";
