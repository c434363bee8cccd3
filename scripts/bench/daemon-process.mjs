// Runs a daemon of dist/ in a temporary folder, for the benches.
import { execFile, spawn } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { homedir, tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { Agent, fetch } from "undici";
import { inside } from "./namespaces.mjs";

export const root = dirname(dirname(dirname(fileURLToPath(import.meta.url))));
const cache = process.env.XDG_CACHE_HOME ?? join(homedir(), ".cache");
export const cacheDir = join(cache, "templatecenter");
const guestDir = process.env.TEMPLATECENTER_GUEST_DIR ?? join(cacheDir, "guest");

/** With this variable, each start of Node.js would read certificates. */
export const CLI_ENVIRONMENT = { ...process.env, NODE_EXTRA_CA_CERTS: undefined };

/** Running daemons. They are killed when the bench exits, however it ends. */
const running = new Set();
process.on("exit", () => running.forEach((child) => child.kill("SIGKILL")));
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

function spawnDaemon(command) {
  const [program, ...args] = command;
  const child = spawn(program, args, { stdio: ["ignore", "ignore", "inherit"] });
  running.add(child);
  child.once("exit", () => running.delete(child));
  return child;
}

async function end(child, signal) {
  if (child.exitCode !== null || child.signalCode !== null) return;
  const ended = new Promise((resolve) => child.once("exit", resolve));
  child.kill(signal);
  await ended;
}

/**
 * Waits until /readyz responds, and returns the daemon's address. @throws when the process exits
 * first
 */
async function readyUrl(child, dataDir, dispatcher) {
  for (;;) {
    if (child.exitCode !== null) throw new Error(`the daemon ended with ${child.exitCode}`);
    try {
      const { url, pid } = JSON.parse(readFileSync(join(dataDir, "daemon.json"), "utf8"));
      if (pid === child.pid && (await fetch(`${url}/readyz`, { dispatcher })).ok) return url;
    } catch {
      // The address is not written yet, or nobody listens there yet.
    }
    await sleep(2);
  }
}

/** Calls the API. Throws errors of the daemon with their `code`. */
async function callApi(url, dispatcher, method, path, body, headers = {}) {
  const response = await fetch(`${url}${path}`, {
    method,
    dispatcher,
    headers: { ...(body !== undefined && { "content-type": "application/json" }), ...headers },
    body: JSON.stringify(body),
  });
  const text = await response.text();
  if (response.ok) return text === "" ? undefined : JSON.parse(text);
  const error = new Error(`${method} ${path}: ${response.status} ${text}`);
  const isProblem = response.headers.get("content-type") === "application/problem+json";
  throw Object.assign(error, { code: isProblem ? JSON.parse(text).code : undefined });
}

/**
 * Starts a daemon and waits until /readyz responds. The result has the milliseconds that this took.
 * @param {string[]} extra flags
 * @param {string} [namespace] network namespace; the API is then called through the daemon's socket
 * @param {string[]} [nodeFlags] of Node.js
 * @param {string} [main] another build
 * @param {string[]} [wrapper] a command that runs the daemon under its own process id
 */
export async function startDaemon(
  extra = [],
  namespace = undefined,
  nodeFlags = [],
  main = join(root, "dist/daemon/main.js"),
  wrapper = [],
) {
  const dir = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const dataDir = join(dir, "data");
  const args = [main, "daemon", "--data-dir", dataDir];
  args.push("--listen", "127.0.0.1:0", "--log-level", "warn", "--guest-dir", guestDir, ...extra);
  // By default, a daemon listens for other nodes on all of the host's addresses.
  if (!extra.includes("--p2p-listen")) args.push("--p2p-listen", "/ip4/127.0.0.1/tcp/0");
  const command = inside(namespace, [...wrapper, process.execPath, ...nodeFlags, ...args]);
  const socketPath = join(dataDir, "templatecenter.sock");
  const dispatcher = namespace === undefined ? undefined : new Agent({ connect: { socketPath } });
  const began = performance.now();
  let child = spawnDaemon(command);
  let url = await readyUrl(child, dataDir, dispatcher);
  const readyMs = performance.now() - began;
  const call = (method, path, body, headers) =>
    callApi(url, dispatcher, method, path, body, headers);
  return {
    get url() {
      return url;
    },
    get pid() {
      return child.pid;
    },
    readyMs,
    dataDir,
    call,
    /** Runs a command of the daemon's own build. */
    cli: (...words) =>
      promisify(execFile)(process.execPath, [main, "--data-dir", dataDir, ...words], {
        env: CLI_ENVIRONMENT,
      }),
    /** Waits until the job ends. Throws the job's error. */
    async finish(job) {
      for (;;) {
        const now = await call("GET", `/v1/jobs/${job.job_id}`);
        if (now.status === "READY") return now;
        if (now.status === "FAILED") throw new Error(now.error_message);
        await sleep(20);
      }
    },
    /** Kills the daemon with SIGKILL and waits until the process is gone. */
    kill: () => end(child, "SIGKILL"),
    /** Starts the same node again on its data, after `kill`; on request with another build. */
    async restart(other = main) {
      child = spawnDaemon(command.map((word) => (word === main ? other : word)));
      url = await readyUrl(child, dataDir, dispatcher);
    },
    /**
     * Deletes all sandboxes. Call it before the daemon stops, because sandboxes outlive their
     * daemon.
     */
    async deleteSandboxes() {
      for (const { sandbox_id } of (await call("GET", "/v1/sandboxes?limit=1000")).items) {
        await call("DELETE", `/v1/sandboxes/${sandbox_id}`);
      }
    },
    async stop() {
      await end(child, "SIGTERM");
      await dispatcher?.destroy();
      rmSync(dir, { recursive: true, force: true });
    },
  };
}

/** Creates the demo's template on a daemon and waits until it is READY. */
export async function makeDemoTemplate(
  daemon,
  reference,
  writable_layer_size = "1Gi",
  mem = "256Mi",
) {
  const job = await daemon.call("POST", "/v1/templates/from-image", {
    source_image_ref: reference,
    writable_layer_size,
    exposed_ports: [8080],
    container_overrides: {
      resources: { cpu: "1000m", mem },
      probe: { port: 8080, path: "/health" },
    },
  });
  await daemon.finish(job);
  return daemon.call("GET", `/v1/templates/${job.template_id}`);
}

/** Runs a command in a sandbox, and returns its output. */
export async function run(daemon, { sandbox_id }, ...command) {
  const response = await fetch(`${daemon.url}/v1/sandboxes/${sandbox_id}/processes`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify({ command }),
  });
  const text = await response.text();
  const events = text
    .trim()
    .split("\n")
    .map((line) => JSON.parse(line));
  if (events.at(-1).exited?.code !== 0) throw new Error(`${command.join(" ")} failed: ${text}`);
  return events.map(({ stdout = "" }) => Buffer.from(stdout, "base64").toString()).join("");
}
