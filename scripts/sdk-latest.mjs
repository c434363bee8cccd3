// Runs the tests of E2B's clients with the newest versions that the registry has, to find out
// whether they still work here.
import { execFileSync, spawnSync } from "node:child_process";
import { cpSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { INSTALL_FLAGS } from "./setup/npm-packages.mjs";
import { root } from "./suites/manifest.mjs";

const CLIENTS = ["e2b", "@e2b/code-interpreter", "@e2b/cli"];
const TESTS = ["test/e2e/envd", "test/e2e/e2b-"];

const dir = mkdtempSync(join(tmpdir(), "sdk-latest-"));
try {
  cpSync(join(root, "test/clients"), dir, { recursive: true });
  const npm = (...args) => execFileSync("npm", args, { cwd: dir, stdio: "inherit" });
  npm("install", ...INSTALL_FLAGS, ...CLIENTS.map((name) => `${name}@latest`));
  npm("ls", ...CLIENTS);
  const args = [join(root, "scripts/test.mjs"), "files", ...TESTS, ...process.argv.slice(2)];
  const env = { ...process.env, TEST_CLIENTS_DIR: dir };
  process.exitCode = spawnSync(process.execPath, args, { env, stdio: "inherit" }).status ?? 1;
} finally {
  rmSync(dir, { recursive: true, force: true });
}
