// Runs the tests that mix a released commit with the present program. They are separate from the
// other tests because they need the project's history.
// npm run test:upgrade -- [--from RELEASE] [FILE…]
import { spawnSync } from "node:child_process";
import { parseArgs } from "node:util";
import { RELEASES, buildReleased } from "./lib/released.mjs";

async function prepare() {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      from: { type: "string", multiple: true, default: [...RELEASES] },
    },
  });
  for (const release of values.from) await buildReleased(release);
  return { ...values, files: positionals };
}

const { from, files } = await prepare().catch((error) => {
  console.error(`error: ${error.message}`);
  process.exit(1);
});
const args = ["vitest", "run", "--config", "test/upgrade/vitest.config.ts"];
const projects = from.map((release) => `--project=${release}`);
const result = spawnSync("npx", [...args, ...projects, ...files], { stdio: "inherit" });
process.exitCode = result.status ?? 1;
