// Runs all static checks, and prints the output of each when it has ended.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { provide } from "./setup/provide.mjs";

/** Lint takes longer than all other checks together, so it runs beside them. */
const LINT = "NODE_OPTIONS=--max-old-space-size=6144 npx eslint .";
const OTHERS = [
  "node scripts/check-manifest.mjs",
  "node scripts/check-repository.mjs",
  "npx prettier --check .",
  "npm run --silent typecheck",
  "npm run --silent deps",
  "npx knip",
  "npx publint",
  "node scripts/docs.mjs --check",
];

async function check(command) {
  /** @type {import("node:child_process").SpawnOptions} */
  const options = { cwd: join(import.meta.dirname, ".."), stdio: ["ignore", "pipe", "ignore"] };
  const child = spawn("sh", ["-c", `${command} 2>&1`], options);
  const [output, [code]] = await Promise.all([text(child.stdout), once(child, "exit")]);
  console.log(`${code === 0 ? "ok    " : "failed"} ${command}\n${output}`.trimEnd());
  if (code !== 0) process.exitCode = 1;
}

provide([]);
const lint = check(LINT);
for (const command of OTHERS) await check(command);
await lint;
