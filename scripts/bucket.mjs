// Runs the tests of the S3 bucket against SeaweedFS. They and the server run in a network namespace
// that has only a loopback interface. Arguments go to vitest.
import { spawnSync } from "node:child_process";

const isolated = (...argv) => {
  const script = 'ip link set lo up && exec "$@"';
  const options = /** @type {const} */ ({ stdio: "inherit" });
  return spawnSync("unshare", ["--net", "sh", "-c", script, "sh", ...argv], options).status ?? 1;
};
const vitest = [
  "node_modules/vitest/vitest.mjs",
  "run",
  "--config",
  "test/bucket/vitest.config.ts",
];
process.exitCode = isolated(process.execPath, ...vitest, ...process.argv.slice(2));
