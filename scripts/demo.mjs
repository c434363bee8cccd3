// Shows the main job on this machine: sets up, starts a daemon in a temporary directory,
// creates a template from the built-in image, starts a sandbox from its snapshot, queries it by
// HTTP, and prints timings and the address of the status page. `--exit` stops after the checks.
import { spawn } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { parseArgs } from "node:util";
import { fileURLToPath } from "node:url";
import { setTimeout as sleep } from "node:timers/promises";
import { guestDir } from "./lib/tools.mjs";
import { provide } from "./setup/provide.mjs";

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const { values: options } = parseArgs({
  options: {
    exit: { type: "boolean", default: false },
    nodes: { type: "string", default: "1" },
    driver: { type: "string" },
    "data-dir": { type: "string" },
    listen: { type: "string", default: "127.0.0.1:0" },
    help: { type: "boolean", short: "h", default: false },
  },
});
if (options.help) {
  console.log(`npm run demo -- [--exit] [--nodes N] [--driver qemu|rootfs] [--listen HOST:PORT]
                [--data-dir DIR]

Makes a template from an image, starts a sandbox from its snapshot and queries it by HTTP.
With --nodes N (3 to 9), N daemons on loopback become a cluster instead; their driver is rootfs
when no other is asked for, because N guests at once are much for one machine.
Stays up until Ctrl-C; --exit ends it after the checks (exit code 0 when all held).`);
  process.exit(0);
}

const step = (text) => console.log(`\n\x1b[1m▸ ${text}\x1b[0m`);
const main = join(root, "dist/daemon/main.js");

provide(["demo"]);

const work = mkdtempSync(join(tmpdir(), "templatecenter-demo-"));
const dataDir = options["data-dir"] ?? join(work, "data");
let daemon;
let stopping = false;
let sandboxId;

/** Runs a command of the command line, and returns its output. */
function cli(args) {
  return new Promise((resolve, reject) => {
    const child = spawn(process.execPath, [main, ...args, "--data-dir", dataDir], {
      stdio: ["ignore", "pipe", "inherit"],
    });
    let output = "";
    child.stdout.on("data", (bytes) => (output += bytes));
    child.on("close", (code) =>
      code === 0
        ? resolve(output)
        : reject(new Error(`templatecenter ${args.join(" ")} ended with code ${code}`)),
    );
  });
}

async function startDaemon() {
  const args = [main, "daemon", "--data-dir", dataDir, "--listen", options.listen];
  args.push("--log-level", "error", "--guest-dir", guestDir);
  // Lets the demo run on a nearly full disk, as long as its files fit.
  args.push("--storage-thresholds", "100,100,100");
  if (options.driver) args.push("--driver", options.driver);
  const began = performance.now();
  daemon = spawn(process.execPath, args, { stdio: ["ignore", "inherit", "inherit"] });
  const ended = new Promise((_, reject) =>
    daemon.once("exit", (code) => {
      if (!stopping) reject(new Error(`the daemon ended with code ${code}`));
    }),
  );
  const ready = (async () => {
    for (;;) {
      if (existsSync(join(dataDir, "daemon.json"))) {
        const { url } = JSON.parse(readFileSync(join(dataDir, "daemon.json"), "utf8"));
        const response = await fetch(`${url}/readyz`).catch(() => undefined);
        if (response?.ok) return url;
      }
      await sleep(20);
    }
  })();
  const url = await Promise.race([ready, ended]);
  return { url, milliseconds: performance.now() - began };
}

/** A sandbox would outlive its daemon, also when the demo fails. */
async function deleteSandbox() {
  if (sandboxId !== undefined) await cli(["sandbox", "delete", sandboxId]);
  sandboxId = undefined;
}

async function stopDaemon() {
  if (daemon === undefined || daemon.exitCode !== null) return;
  stopping = true;
  const ended = new Promise((resolve) => daemon.once("exit", resolve));
  daemon.kill("SIGTERM");
  const code = await Promise.race([ended, sleep(30_000, "timeout")]);
  if (code !== 0) throw new Error(`the daemon did not stop cleanly: ${code}`);
}

/** Returns the sandbox's response, and the time since the request to start it. */
async function fetchFromSandbox(sandbox, began) {
  const address = sandbox.ports["8080"];
  if (address === undefined) return undefined;
  for (;;) {
    const response = await fetch(`http://${address.host}:${address.port}/`).catch(() => undefined);
    if (response?.ok)
      return { text: (await response.text()).trim(), after: performance.now() - began };
    if (performance.now() - began > 30_000) throw new Error("the sandbox did not respond in 30 s");
    await sleep(2);
  }
}

const ms = (value) => (value === undefined ? "-" : `${Math.round(value)} ms`);

/** Names the accelerator, on which all the demo's times depend. */
async function printDriver(url) {
  /** @type {any} */
  const { items } = await (await fetch(`${url}/v1/doctor`)).json();
  const { detail, fix } = items.find(({ check }) => check === "driver");
  console.log(`  driver ${detail}`);
  if (fix !== undefined) console.log(`  ${fix}`);
}

async function run() {
  step("A one-node daemon");
  const { url, milliseconds } = await startDaemon();
  console.log(`  ready after ${ms(milliseconds)}; data in ${dataDir}; page at ${url}/ui/`);

  step("A template from the image builtin:busybox, with a running web server");
  const submitted = performance.now();
  await cli([
    ...["tpl", "create-from-image", "--image", "builtin:busybox", "--name", "demo"],
    ...["--cmd", "httpd", "--arg=-f", "--arg=-p8080", "--arg=-h/www"],
    ...["--expose-port", "8080", "--probe", "8080", "--probe-path", "/health"],
    ...["--writable-layer-size", "1Gi", "--cpu", "1000", "--memory", "256", "--wait"],
  ]);
  const madeMs = performance.now() - submitted;
  const template = JSON.parse(await cli(["tpl", "info", "demo", "--json"]));
  if (template.status !== "READY") throw new Error(`the template is ${template.status}`);
  console.log(`  template ${template.template_id} ready after ${ms(madeMs)}`);
  await printDriver(url);

  step("A sandbox from its snapshot");
  const began = performance.now();
  const response = await fetch(`${url}/v1/sandboxes`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ template_id: template.template_id }),
  });
  /** @type {any} */
  const sandbox = await response.json();
  if (!response.ok) throw new Error(`the sandbox did not start: ${JSON.stringify(sandbox)}`);
  sandboxId = sandbox.sandbox_id;
  const running = performance.now() - began;
  const firstResponse = await fetchFromSandbox(sandbox, began);
  // Only one of the nodes has started the image.
  const cold = template.replicas.map(({ timings }) => timings?.first_answer_ms).find(Boolean);
  console.log(`  sandbox ${sandbox.sandbox_id} running ${ms(running)} after the request`);
  if (firstResponse === undefined) {
    console.log("  the rootfs driver runs no VM, so there is no HTTP server to query");
  } else {
    console.log(
      `  GET / responded ${ms(firstResponse.after)} after the request: ${firstResponse.text}`,
    );
    if (!firstResponse.text.includes("hello from a sandbox"))
      throw new Error("the sandbox sent an unexpected response");
    if (cold) {
      console.log(
        `  the image's own start, until its first response: ${ms(cold)}, ${(cold / firstResponse.after).toFixed(1)} times as long`,
      );
    }
  }

  if (!options.exit) {
    step(`The status page is at ${url}/ui/ — Ctrl-C ends the demo`);
    await interrupted();
  }
  step("Clean-up");
  await deleteSandbox();
  await cli(["tpl", "delete", template.template_id]);
  await stopDaemon();
  console.log("  sandbox, template and daemon were removed\n\nThe demo succeeded.");
}

const interrupted = () =>
  new Promise((resolve) => {
    process.once("SIGINT", resolve);
    process.once("SIGTERM", resolve);
  });
const count = Number(options.nodes);
if (![1, 3, 4, 5, 6, 7, 8, 9].includes(count)) {
  console.error(
    `--nodes ${options.nodes}: must be 1 or 3 to 9: a cluster of two nodes stops when one of them does`,
  );
  process.exit(2);
}

async function runCluster() {
  const { runClusterDemo } = await import("./demo-cluster.mjs");
  const flags = ["--log-level", "error", "--guest-dir", guestDir];
  flags.push("--driver", options.driver ?? "rootfs");
  const stay = options.exit ? undefined : interrupted();
  await runClusterDemo({ main, work, count, flags, stay });
}

let code = 0;
try {
  await (count > 1 ? runCluster() : run());
} catch (error) {
  console.error(`\nThe demo failed: ${error.message}`);
  code = 1;
  await deleteSandbox().catch((failure) => console.error(failure.message));
  await stopDaemon().catch((failure) => console.error(failure.message));
} finally {
  rmSync(work, { recursive: true, force: true });
}
process.exit(code);
