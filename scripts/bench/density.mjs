// Measures what decides how many sandboxes a host runs.
import { benchColdStart } from "./cold-start.mjs";
import { benchFullNode } from "./density/full-node.mjs";
import { benchIdleNode } from "./density/idle-node.mjs";
import { WORKING_GROUPS, benchWorkingGuests } from "./density/working-guests.mjs";
import { benchLayerReads } from "./layer-reads.mjs";

/** Each of these starts its own daemons, and returns its rows. */
const OTHER_GROUPS = {
  "layer-reads": benchLayerReads,
  "full-node": benchFullNode,
  "cold-start": benchColdStart,
  "idle-node": benchIdleNode,
};
const GROUPS = [...WORKING_GROUPS, ...Object.keys(OTHER_GROUPS)];
/** Leaves out the release and dockerd. */
const ALONE = "alone";

/** @param wanted groups of rows, separated by commas */
export async function benchDensity(wanted) {
  const words = wanted?.split(",") ?? [];
  const named = words.filter((word) => word !== ALONE);
  if (!named.every((name) => GROUPS.includes(name))) {
    throw new Error(`density=${wanted}: the groups are ${GROUPS.join(", ")}`);
  }
  const names = named.length > 0 ? named : GROUPS;
  const working = names.filter((name) => WORKING_GROUPS.includes(name));
  const rows = working.length > 0 ? await benchWorkingGuests(working, words.includes(ALONE)) : [];
  for (const name of names) if (name in OTHER_GROUPS) rows.push(...(await OTHER_GROUPS[name]()));
  return rows;
}
