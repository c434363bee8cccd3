// Builds a release from its commit, with the packages of its own lock file, for tests and
// benchmarks that run it beside the present one.
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, rename, rm } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

/** The first two both report the version 0.1.0, so releases are named by their commits. */
const COMMITS = new Map([
  ["b0686d1", "b0686d1e81d5a45931545e6ac016f0e3d5a19164"],
  ["f9e846cc", "f9e846ccb594818ec6743fdb50f3949c28bef470"],
  ["799d1cc9", "799d1cc9e62b65f9bfa3939970edc7890248da2f"],
  ["19376bf9", "19376bf9b8a289d6eae6c08043d8c23d8bcfe8fd"],
  ["df53355a", "df53355a0ea91eeecae38761cf112bb7edb34c22"],
  ["1db22f29", "1db22f291f421ebcdfcb9fdfa2c62e933671be00"],
]);

/** @typedef {"b0686d1" | "f9e846cc" | "799d1cc9" | "19376bf9" | "df53355a" | "1db22f29"} Release */

/** The releases, oldest first. */
export const RELEASES = /** @type {Release[]} */ ([...COMMITS.keys()]);

const root = join(import.meta.dirname, "../..");
const caches = process.env.XDG_CACHE_HOME || join(homedir(), ".cache");
const run = (cwd, program, ...args) => promisify(execFile)(program, args, { cwd });

async function assertCommit(commit) {
  try {
    await run(root, "git", "cat-file", "-e", `${commit}^{commit}`);
  } catch (cause) {
    const advice =
      cause.code === "ENOENT"
        ? "git is not installed"
        : "this copy of the project lacks it. Run `git fetch --unshallow` in a shallow clone; " +
          "a source archive has no history, so use a clone";
    const text = `the released version is built from commit ${commit.slice(0, 7)}, but ${advice}`;
    throw new Error(text, { cause });
  }
}

/** Returns the path of the released `main.js`. Only the first call on a machine builds it. */
export async function buildReleased(release) {
  const commit = COMMITS.get(release);
  if (commit === undefined) {
    throw new Error(`unknown release ${release}: use ${RELEASES.join(" or ")}`);
  }
  const cache = join(caches, "templatecenter/released");
  const main = join(cache, commit, "dist/daemon/main.js");
  if (existsSync(main)) return main;
  await assertCommit(commit);
  console.error(`building release ${release} in ${cache}`);
  await mkdir(cache, { recursive: true });
  const made = await mkdtemp(join(cache, "new-"));
  try {
    await run(root, "git", "archive", "--output", join(made, "source.tar"), commit);
    await run(made, "tar", "-xf", "source.tar");
    await rm(join(made, "source.tar"));
    await run(made, "npm", "ci", "--include=dev", "--ignore-scripts", "--no-audit", "--no-fund");
    await run(made, process.execPath, "scripts/build.mjs");
    await rename(made, join(cache, commit)).catch((error) => {
      // Another process may have finished the same build first.
      if (!existsSync(main)) throw error;
    });
  } finally {
    await rm(made, { recursive: true, force: true });
  }
  return main;
}
