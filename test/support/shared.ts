/** Folders that are made once in a run of the tests, and read by the files of all workers. */
import { existsSync } from "node:fs";
import { mkdir, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { waitFor } from "./daemon.ts";

const MAX_WAIT_MS = 280_000;

/**
 * Returns the folder of that name, which nobody may change. The first caller fills it by `make`,
 * under another path; the others wait. If `make` fails, the next caller tries again.
 */
export async function sharedFolder(
  name: string,
  make: (dir: string) => Promise<void>,
): Promise<string> {
  const root = process.env["TEST_SHARED_DIR"];
  if (root === undefined) throw new Error("shared folders need test/harness/setup-run.ts");
  const [done, unfinished] = [join(root, name), join(root, `${name}.new`)];
  const claim = () =>
    mkdir(unfinished, { mode: 0o700 }).then(
      () => true,
      () => false,
    );
  const isDone = async () => {
    if (existsSync(done) || !(await claim())) return existsSync(done);
    try {
      // Another worker may have finished between the check and the claim.
      if (existsSync(done)) return true;
      await make(unfinished);
      await rename(unfinished, done);
    } catch (error) {
      await rm(unfinished, { recursive: true, force: true });
      throw error;
    }
    return true;
  };
  await waitFor(`the shared folder ${name}`, isDone, MAX_WAIT_MS);
  return done;
}
