/** Reads the files of a volume or sandbox, which share no chunks with other files of the backup. */
import type { BundleFile } from "../../../domain/index.ts";
import type { BundleInput } from "../bundles/input.ts";
import { type BundleReader, Members, readFile } from "../bundles/read.ts";
import { ABANDONED, invalid } from "./format.ts";

/** Returns the sink for each file, which is valid only once the whole backup has been read. */
export type OnOwnFile = BundleReader["onFile"];

class Abandoned extends Error {}

class OwnMembers extends Members {
  override async next<N extends string>(names: readonly N[], limits: { min: number; max: number }) {
    const { name, bytes } = await super.next([...names, ABANDONED], { ...limits, min: 1 });
    if (name === ABANDONED) throw new Abandoned();
    if (bytes.length < limits.min) throw invalid(`${name} has ${bytes.length} bytes`);
    return { name, bytes };
  }
}

/** @returns false if the writer has abandoned the volume or sandbox */
export async function readOwnFiles(
  input: BundleInput,
  files: readonly BundleFile[],
  onFile: OnOwnFile,
): Promise<boolean> {
  const members = new OwnMembers(input);
  try {
    for (const [index, file] of files.entries()) await readFile(members, index, file, { onFile });
    return true;
  } catch (error) {
    if (error instanceof Abandoned) return false;
    throw error;
  }
}
