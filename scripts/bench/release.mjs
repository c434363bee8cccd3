// Prepares the release that benches with guests are compared with.
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { buildReleased } from "../lib/released.mjs";
import { cacheDir, startDaemon } from "./daemon-process.mjs";

export const RELEASE = "f9e846cc";

/** Builds the release and installs its own guest. */
export async function prepareRelease(release = RELEASE) {
  const main = await buildReleased(release);
  const guestDir = join(cacheDir, `bench/guest-${release}`);
  execFileSync(process.execPath, [main, "guest", "install", "--dir", guestDir]);
  const flags = ["--guest-dir", guestDir];
  return { main, flags, start: (more) => startDaemon([...more, ...flags], undefined, [], main) };
}
