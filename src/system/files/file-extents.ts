/** Lists the parts of a sparse file that have data. Node.js cannot seek holes, so the launcher does. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import type { Extent } from "../../domain/index.ts";
import { findProgram } from "../programs.ts";

/** @throws Error when the launcher cannot be run or read the file */
export async function listExtents(path: string): Promise<Extent[]> {
  const options = { timeout: 30_000, maxBuffer: 64 * 1024 ** 2 };
  const { stdout } = await promisify(execFile)(findProgram("launcher"), ["extents", path], options);
  return [...stdout.matchAll(/^(\d+) (\d+)$/gm)].map(([, start, end]) => ({
    start: Number(start),
    end: Number(end),
  }));
}
