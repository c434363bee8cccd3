/** Hashes what a copy writes: names, data, modes, owners and links, but neither times nor order. */
import { createHash } from "node:crypto";
import { slicesInTurns } from "../../../domain/index.ts";
import { ENTRIES_PER_TURN, layOut, type CopyInput, type PlannedEntries } from "./copy-files.ts";

/** @param archive its entries need their digests */
export async function digestCopy(
  clock: CopyInput["clock"],
  archive: PlannedEntries,
): Promise<string> {
  const { entries, folders = [] } = archive;
  const { placements, hardLinks } = await layOut({ clock }, archive);
  const getEntry = (index: number) => (index < 0 ? folders.at(index) : entries[index]);
  const linkTargets = new Map(hardLinks.map(({ name, to }) => [name, to]));
  /** The archive's order decides which hard link has the data, so a file gets its least name. */
  const leastNames = new Map<string, string>();
  const hash = createHash("sha256");
  for await (const names of slicesInTurns(clock, [...placements.keys()].sort(), ENTRIES_PER_TURN)) {
    for (const name of names) {
      const { index = 0, dataIndex = 0 } = placements.get(name) ?? {};
      const file = linkTargets.get(name) ?? name;
      if (!leastNames.has(file)) leastNames.set(file, name);
      const data = getEntry(dataIndex);
      const access = [data, getEntry(index)].map((entry) => [entry?.mode, entry?.uid, entry?.gid]);
      const content = [data?.kind, data?.linkName, data?.digest];
      hash.update(JSON.stringify([name, leastNames.get(file), content, access]));
    }
  }
  return hash.digest("hex");
}
