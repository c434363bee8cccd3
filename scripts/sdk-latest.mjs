// Runs the tests of E2B's clients with the newest versions that the registry has, to find out
// whether they still work here.
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

const SDKS = ["e2b", "@e2b/code-interpreter"];
const CLI = "@e2b/cli";
const TESTS = [
  "test/e2e/envd.test.ts",
  "test/e2e/e2b-api.long.test.ts",
  "test/e2e/e2b-sdk-api.test.ts",
];

const dir = mkdtempSync(join(tmpdir(), "sdk-latest-"));
try {
  writeFileSync(join(dir, "package.json"), '{"private":true}');
  const quiet = ["--no-audit", "--no-fund", "--ignore-scripts", "--loglevel=error"];
  const newest = [...SDKS, CLI].map((name) => `${name}@latest`);
  execFileSync("npm", ["install", ...quiet, ...newest], { cwd: dir, stdio: "inherit" });
  const installedVersion = (name) =>
    JSON.parse(readFileSync(join(dir, "node_modules", name, "package.json"), "utf8")).version;
  for (const name of [...SDKS, CLI]) console.log(`${name} ${installedVersion(name)}`);

  // The tests' scripts import the SDK by its name: it is resolved here instead.
  const parentURL = pathToFileURL(join(dir, "index.mjs")).href;
  const hooks = `export const resolve = (name, context, next) =>
    next(name, ${JSON.stringify(SDKS)}.includes(name)
      ? { ...context, parentURL: ${JSON.stringify(parentURL)} } : context);`;
  const hook = join(dir, "register.mjs");
  const url = `data:text/javascript,${encodeURIComponent(hooks)}`;
  writeFileSync(
    hook,
    `import { register } from "node:module";\nregister(${JSON.stringify(url)});\n`,
  );
  const env = {
    ...process.env,
    E2B_CLI_VERSION: installedVersion(CLI),
    NODE_OPTIONS: `${process.env.NODE_OPTIONS ?? ""} --import ${pathToFileURL(hook).href}`,
  };
  const argv = ["vitest", "run", ...TESTS, ...process.argv.slice(2)];
  process.exitCode = spawnSync("npx", argv, { env, stdio: "inherit" }).status ?? 1;
} finally {
  rmSync(dir, { recursive: true, force: true });
}
