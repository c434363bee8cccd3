// Runs the tests of the S3 bucket against SeaweedFS. They and the server run in a network namespace
// that has only a loopback interface. Arguments go to vitest.
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { delimiter, join } from "node:path";

const cache = process.env.XDG_CACHE_HOME || join(homedir(), ".cache");
const installed = join(cache, "templatecenter/seaweedfs");

function fail(message) {
  console.error(`test:bucket: ${message}`);
  process.exit(1);
}

const findProgram = (name, more = []) =>
  [...(process.env.PATH ?? "").split(delimiter), ...more]
    .map((dir) => join(dir, name))
    .find((path) => existsSync(path));

function findServer() {
  const found = findProgram("weed", [join(installed, "bin")]);
  if (found !== undefined) return found;
  if (findProgram("micromamba") === undefined) {
    fail(
      "needs SeaweedFS: put `weed` on PATH, or `micromamba`, which installs it from conda-forge",
    );
  }
  console.log(`installing seaweedfs from conda-forge into ${installed}`);
  const channel = ["--override-channels", "--channel", "conda-forge"];
  const argv = ["create", "--yes", "--quiet", "--prefix", installed, ...channel, "seaweedfs"];
  if (spawnSync("micromamba", argv, { stdio: "inherit" }).status !== 0) {
    fail("micromamba could not install seaweedfs from conda-forge");
  }
  return join(installed, "bin/weed");
}

const env = { ...process.env, WEED: findServer() };
const isolated = (...argv) => {
  const script = 'ip link set lo up && exec "$@"';
  const options = { env, stdio: "inherit" };
  return spawnSync("unshare", ["--net", "sh", "-c", script, "sh", ...argv], options).status ?? 1;
};
if (isolated("true") !== 0) fail("needs root, `unshare` and `ip`, to make a network namespace");
const vitest = [
  "node_modules/vitest/vitest.mjs",
  "run",
  "--config",
  "test/bucket/vitest.config.ts",
];
process.exitCode = isolated(process.execPath, ...vitest, ...process.argv.slice(2));
