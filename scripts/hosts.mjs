// Runs the product on other hosts: in roots of other Debian releases, with their own QEMU and
// kernel, and the fast tests under the oldest supported Node.js.
// node scripts/hosts.mjs [HOST...]: all hosts, or some of those listed below, until one fails.
// Needs root.
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { homedir, tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { openRoot } from "./lib/debian-root.mjs";
import { OLDEST_NODE, downloadNode } from "./lib/node-releases.mjs";

const source = dirname(dirname(fileURLToPath(import.meta.url)));
const cache = join(process.env.XDG_CACHE_HOME ?? join(homedir(), ".cache"), "templatecenter/hosts");

/** Tests that use every operation of the QEMU driver. */
const DRIVER_TESTS = [
  "select",
  "allowed-calls",
  "accelerator-trial",
  "qemu-guests",
  "qemu",
  "live-snapshot",
  "snapshot",
  "kept-faults",
  "memory-layers",
]
  .map((name) => `test/integration/runtime/${name}.test.ts`)
  .concat("test/compliance/driver/qemu.test.ts")
  .concat(
    "test/e2e/sleep.test.ts",
    "test/e2e/sleep-conditions.test.ts",
    "test/e2e/warm-pool.test.ts",
    "test/e2e/warm-pool-lifecycle.test.ts",
    "test/e2e/memory-return.test.ts",
    "test/e2e/save-size.test.ts",
  )
  .join(" ");

const UNIT_TESTS = ["test/unit/", "test/property/", "test/compliance/", "--exclude=**/driver/*"];

const debian = (suite, options) => () => {
  const { qemuFrom, tests = DRIVER_TESTS, demos = 1 } = options ?? {};
  const root = openRoot(join(cache, qemuFrom ?? suite), suite);
  const packages =
    "ca-certificates qemu-system-x86 qemu-utils e2fsprogs busybox-static cpio iproute2 procps";
  root.install(packages.split(" "), qemuFrom);
  root.installNode();
  root.copy(source, "/src/templatecenter");
  for (let count = 1; count <= demos; count++) {
    console.error(`\n== demo ${count} of ${demos}`);
    if (root.run("cd /src/templatecenter && npm run demo -- --exit").status !== 0) return false;
  }
  if (tests === "") return true;
  return root.run(`cd /src/templatecenter && npm run test:files -- ${tests}`).status === 0;
};

/** Runs the fast tests with another Node.js, which comes from the npm registry. */
const node = (version) => () => {
  const prefix = mkdtempSync(join(tmpdir(), `node-${version}-`));
  try {
    const program = downloadNode(prefix, version);
    const tests = ["node_modules/vitest/vitest.mjs", "run", ...UNIT_TESTS];
    return spawnSync(program, tests, { cwd: source, stdio: "inherit" }).status === 0;
  } finally {
    rmSync(prefix, { recursive: true });
  }
};

const HOSTS = {
  "debian-13": debian("trixie"),
  "debian-13-backports": debian("trixie", { qemuFrom: "trixie-backports" }),
  "node-oldest": node(OLDEST_NODE),
};

const CALLS = { demos: 0, tests: "runtime/allowed-calls.test.ts runtime/on-demand.test.ts" };

/**
 * These run only when they are named: the demo once, or repeatedly to find rare faults, and the
 * shortest checks of QEMU's list of system calls and of the kernel's page descriptors.
 */
const SHORT = {
  "debian-13-demo": debian("trixie", { tests: "" }),
  "debian-13-demo-10": debian("trixie", { tests: "", demos: 10 }),
  "debian-13-calls": debian("trixie", CALLS),
  "debian-13-backports-calls": debian("trixie", { ...CALLS, qemuFrom: "trixie-backports" }),
  "debian-13-backports-saves": debian("trixie", {
    demos: 0,
    tests: "e2e/save-size",
    qemuFrom: "trixie-backports",
  }),
};
const KNOWN = { ...HOSTS, ...SHORT };

const wanted = process.argv.length > 2 ? process.argv.slice(2) : Object.keys(HOSTS);
const unknown = wanted.filter((name) => !Object.hasOwn(KNOWN, name));
if (unknown.length > 0) {
  console.error(`unknown: ${unknown.join(", ")}; there are: ${Object.keys(KNOWN).join(", ")}`);
  process.exit(2);
}
mkdirSync(cache, { recursive: true });
const results = [];
for (const name of wanted) {
  console.error(`\n== ${name}`);
  const began = Date.now();
  const ok = KNOWN[name]();
  results.push({ name, ok, minutes: (Date.now() - began) / 60_000 });
  // Exits here, so that the output's last lines describe the failure.
  if (!ok) break;
}
console.log();
for (const { name, ok, minutes } of results) {
  console.log(`${ok ? "ok    " : "failed"} ${name} (${minutes.toFixed(1)} min)`);
}
process.exit(results.every(({ ok }) => ok) ? 0 : 1);
