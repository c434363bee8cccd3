/** Creates the folder of `test/support/shared.ts` for one run, and removes it afterwards. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";

export async function setup(): Promise<() => Promise<void>> {
  const dir = await mkdtemp(join(tmpdir(), "tc-shared-"));
  process.env["TEST_SHARED_DIR"] = dir;
  return () => rm(dir, { recursive: true, force: true });
}
