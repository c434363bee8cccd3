/** A fresh clone with real releases of Node.js, and with npm's settings for production. */
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { afterAll, beforeAll, expect, test } from "vitest";
import { OLDEST_NODE } from "../../scripts/lib/node-releases.mjs";
import { listProjectFiles } from "../../scripts/lib/project-files.mjs";
import { installNode } from "../support/node-releases.ts";
import { npmEnvironment } from "../support/npm.ts";
import { scaled } from "../support/time-scale.ts";

const source = join(import.meta.dirname, "../..");
const dir = mkdtempSync(join(tmpdir(), "tc-node-"));
const cwd = join(dir, "clone");
const { scripts, version } = JSON.parse(readFileSync(join(source, "package.json"), "utf8")) as {
  scripts: Record<string, string>;
  version: string;
};
const SETUP = "node scripts/run.cjs setup";
const COMMAND = "bin/templatecenter --version";
/** An npm that is about as old as `OLDEST_NODE`. */
const OLDEST_NPM = "11.12.1";
const timeout = scaled(300_000);

const run = (line: string, env: Record<string, string> = {}) =>
  execa("sh", ["-c", line], { cwd, env: { ...npmEnvironment(), ...env }, reject: false });

async function expectSuccess(line: string, env?: Record<string, string>) {
  const ended = await run(line, env);
  expect(ended.exitCode, ended.stderr).toBe(0);
  return ended;
}

async function expectRefusal(line: string, PATH: string): Promise<void> {
  const { exitCode, stderr } = await run(line, { PATH });
  expect(stderr, line).toMatch(
    /^error: .*Node\.js 26 or newer; .* is [\d.]+\nhint: .*nodejs\.org\S*$/,
  );
  expect(exitCode, line).toBe(1);
}

beforeAll(async () => {
  for (const path of listProjectFiles(source).filter((one) => !one.startsWith("test/")))
    cpSync(join(source, path), join(cwd, path));
  const PATH = await installNode(dir, OLDEST_NODE, OLDEST_NPM);
  await expectSuccess(SETUP, { PATH, NODE_ENV: "production", npm_config_engine_strict: "true" });
}, timeout);
afterAll(() => rmSync(dir, { recursive: true }));

test("a clone that was set up for production works, and is not set up again", async () => {
  expect((await run(COMMAND)).stdout).toBe(version);
  expect((await expectSuccess(SETUP)).stderr).toBe("");
});

test.each(["12.22.12", "20.20.2", "25.9.0"])(
  "every entry point tells Node.js %s what is needed",
  { timeout },
  async (release) => {
    const PATH = await installNode(dir, release);
    for (const line of [...Object.values(scripts), COMMAND, "dist/daemon/main.js daemon"])
      await expectRefusal(line, PATH);
  },
);

test(
  "the oldest Node.js builds the clone, and suits every locked package",
  { timeout },
  async () => {
    const PATH = await installNode(dir, OLDEST_NODE, OLDEST_NPM);
    const strict = "npm ci --dry-run --ignore-scripts --engine-strict";
    await expectSuccess(`${strict} && npm run build && ${COMMAND}`, { PATH });
  },
);

test.each([
  ["dev", "rolldown"],
  ["optional", "@rolldown"],
])("a clone without its %s packages repairs itself", { timeout }, async (omit, name) => {
  rmSync(join(cwd, "node_modules", name), { recursive: true });
  rmSync(join(cwd, "dist"), { recursive: true });
  expect(existsSync(join(cwd, "node_modules/.templatecenter-lock"))).toBe(true);
  await expectSuccess(`${SETUP} && ${COMMAND}`, { npm_config_omit: omit });
});
