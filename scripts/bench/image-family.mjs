// Measures images with common layers: what they cost beside dockerd, and how fast guests read them.
import { startCountingRegistry } from "../lib/counting-registry.mjs";
import { benchBooted } from "./family/booted.mjs";
import { benchChildren } from "./family/children.mjs";
import { measureIsolated } from "./family/isolate.mjs";
import { debianLayer, fillerLayers, libraryLayers } from "./family/layers.mjs";
import { READING_GROUPS, measureReading, prepareWholeFiles } from "./family/reading.mjs";
import { STORING_GROUPS, measureStoring } from "./family/storing.mjs";

/** These groups prepare their own inputs and daemons, and return their rows. */
const SEPARATE_GROUPS = { children: benchChildren, booted: benchBooted };
const GROUPS = Object.keys({ ...STORING_GROUPS, ...READING_GROUPS, ...SEPARATE_GROUPS });

/** @param wanted groups of rows, separated by commas */
export async function benchImageFamily(wanted = GROUPS.join()) {
  const groups = wanted.split(",");
  if (!groups.every((name) => GROUPS.includes(name))) {
    throw new Error(`image-family=${wanted}: the groups are ${GROUPS.join(", ")}`);
  }
  const storing = groups.filter((name) => name in STORING_GROUPS);
  const reading = groups.filter((name) => name in READING_GROUPS);
  // These need the network the first time.
  if (storing.length + reading.length > 0) await debianLayer();
  if (groups.includes("equal-files")) await libraryLayers();
  if (groups.includes("large-builds")) await fillerLayers();
  const release = reading.length > 0 ? await prepareWholeFiles() : undefined;
  const measureGroups = (names, more) =>
    names.length > 0 ? measureIsolated(import.meta.url, { groups: names, ...more }) : [];
  const rows = [...(await measureGroups(storing)), ...(await measureGroups(reading, { release }))];
  for (const name of groups) rows.push(...((await SEPARATE_GROUPS[name]?.()) ?? []));
  return rows;
}

export async function measure({ groups, release }) {
  const measureGroups = release === undefined ? measureStoring : measureReading;
  const rows = [];
  for await (const row of measureGroups(await startCountingRegistry(), groups, release)) {
    rows.push(row);
  }
  return rows;
}
