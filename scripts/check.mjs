// Runs all static checks, and prints the output of each when it has ended.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { provide } from "./setup/provide.mjs";

/** The longest come first, because a check that starts last is waited for alone. */
const CHECKS = [
  "npx prettier --check .",
  "npx oxlint",
  "npm run --silent typecheck",
  "npx knip",
  "npm run --silent deps",
  "node scripts/docs.mjs --check",
  "npx publint",
  "node scripts/check-manifest.mjs",
  "node scripts/check-repository.mjs",
];

/** Lint and the type check each take gigabytes of memory. */
const CHECKS_AT_ONCE = 2;

async function check(command) {
  /** @type {import("node:child_process").SpawnOptions} */
  const options = { cwd: join(import.meta.dirname, ".."), stdio: ["ignore", "pipe", "ignore"] };
  const child = spawn("sh", ["-c", `${command} 2>&1`], options);
  const [output, [code]] = await Promise.all([text(child.stdout), once(child, "exit")]);
  console.log(`${code === 0 ? "ok    " : "failed"} ${command}\n${output}`.trimEnd());
  if (code !== 0) process.exitCode = 1;
}

provide([]);
const waiting = CHECKS.values();
await Promise.all(
  Array.from({ length: CHECKS_AT_ONCE }, async () => {
    for (const command of waiting) await check(command);
  }),
);
