// Runs the tests that a release must pass, and goes on after a failure to report all groups.
// npm run test:release -- [GROUP…]
import { spawnSync } from "node:child_process";

/** Each group is the script `test:GROUP`. `all` includes the groups packages, fleet and mutants. */
const GROUPS = ["all", "model", "bucket", "upgrade", "kvm", "hosts"];

const wanted = process.argv.length > 2 ? process.argv.slice(2) : GROUPS;
const unknown = wanted.filter((name) => !GROUPS.includes(name));
if (unknown.length > 0) {
  console.error(`unknown: ${unknown.join(", ")}; there are: ${GROUPS.join(", ")}`);
  process.exit(2);
}
const results = wanted.map((name) => {
  console.error(`\n== npm run test:${name}`);
  const began = performance.now();
  const { status } = spawnSync("npm", ["run", `test:${name}`], { stdio: "inherit" });
  return { name, hasPassed: status === 0, minutes: (performance.now() - began) / 60_000 };
});
console.log();
for (const { name, hasPassed, minutes } of results) {
  console.log(`${hasPassed ? "ok    " : "failed"} test:${name} (${minutes.toFixed(1)} min)`);
}
const failed = results.filter(({ hasPassed }) => !hasPassed).length;
console.log(`${results.length - failed} groups passed, ${failed} failed`);
process.exitCode = failed === 0 ? 0 : 1;
