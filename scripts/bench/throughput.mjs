// Measures the processor time of our own code, beside release 19376bf9. The main thread's share
// bounds a large host, whatever its guests cost.
import { DOCKERD_GROUPS } from "./beside-dockerd.mjs";
import { BYTE_GROUPS } from "./throughput/bytes.mjs";
import { FLOOR_GROUPS } from "./throughput/floors.mjs";
import { FULL_NODE_GROUPS } from "./throughput/full-node.mjs";
import { MEMORY_GROUPS } from "./throughput/memory.mjs";
import { OPERATION_GROUPS } from "./throughput/operations.mjs";
import { Sides } from "./throughput/sides.mjs";

/** Each group gets the `Sides`, and yields its rows. */
const GROUPS = {
  ...OPERATION_GROUPS,
  ...FLOOR_GROUPS,
  ...BYTE_GROUPS,
  ...MEMORY_GROUPS,
  ...FULL_NODE_GROUPS,
  ...DOCKERD_GROUPS,
};

/** @param wanted groups of rows, separated by commas */
export async function benchThroughput(wanted = Object.keys(GROUPS).join()) {
  const names = wanted.split(",");
  if (!names.every((name) => Object.hasOwn(GROUPS, name))) {
    throw new Error(`throughput=${wanted}: the groups are ${Object.keys(GROUPS).join(", ")}`);
  }
  const [sides, rows] = [new Sides(), []];
  try {
    for (const name of names) for await (const row of GROUPS[name](sides)) rows.push(row);
    return rows;
  } finally {
    await sides.close();
  }
}
