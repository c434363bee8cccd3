/** Runs the real daemon in its own process and gives access to its API and data folder. */
import { execFile, spawn, type ChildProcess } from "node:child_process";
import { mkdtemp, readFile, readdir, readlink, rename, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Agent, fetch } from "undici";
import { guestDir } from "../../scripts/lib/tools.mjs";
import { toDaemonEnvironment } from "./accelerator.ts";
import { buildExecutable } from "./build.ts";
import { recordStart } from "./daemon-logs.ts";
import { scaled } from "./time-scale.ts";

export type Row = Record<string, unknown>;

export interface Job extends Row {
  readonly job_id: string;
  readonly template_id: string;
  readonly status: string;
  readonly phase: string;
  readonly error_code?: string;
  readonly error_message?: string;
  readonly artifact_id?: string;
}

export interface ApiResponse {
  readonly status: number;
  readonly body: Row;
}

export { guestDir };

/** Polls until `check` returns a value other than undefined or false, and returns it. */
export async function waitFor<T>(
  what: string,
  check: () => T | undefined | false | Promise<T | undefined | false>,
  timeoutMs = 120_000,
): Promise<T> {
  const limitMs = scaled(timeoutMs);
  const until = performance.now() + limitMs;
  for (;;) {
    const began = performance.now();
    const value = await check();
    if (value !== undefined && value !== false) return value;
    if (performance.now() > until) throw new Error(`waited ${limitMs} ms in vain for ${what}`);
    // Polling takes at most a fifth of a core, because the work being waited for needs the rest.
    await sleep(Math.min(250, Math.max(20, 4 * (performance.now() - began))));
  }
}

/** Finds processes whose working directory is below `dir`. */
export async function processesBelow(dir: string): Promise<number[]> {
  const found: number[] = [];
  for (const name of await readdir("/proc")) {
    if (!/^\d+$/.test(name)) continue;
    const cwd = await readlink(`/proc/${name}/cwd`).catch(() => "");
    if (cwd.startsWith(`${dir}/`)) found.push(Number(name));
  }
  return found;
}

export const isActive = (job: Job): boolean => !["READY", "FAILED"].includes(job.status);

export interface Surroundings {
  /** The test's requests use the socket, where they need no token. */
  readonly usesSocket?: boolean;
  readonly namespace?: string;
  readonly env?: Readonly<Record<string, string>>;
  /** PEM of the certificate that the daemon shows, if it speaks HTTPS. */
  readonly ca?: string;
  /** An existing folder; it is not removed with the daemon. */
  readonly dataDir?: string;
  /** Another `main.js` than that of the current sources. */
  readonly main?: string;
  /** Path at which the daemon sees its data folder, by a bind mount in its own mount namespace. */
  readonly seenAt?: string;
  /** A command that executes its further arguments, which are the daemon's command. */
  readonly wrapper?: readonly string[];
  /** The folder of a cgroup in which the daemon runs. */
  readonly cgroup?: string;
  /**
   * Linux shares the processors equally among sessions (autogroups), and each VM has a session.
   * Without this option, all daemons and clients together get only as much as a single VM.
   */
  readonly hasOwnSession?: boolean;
}

const ENTER_CGROUP = ["sh", "-ec", 'echo $$ >"$0/cgroup.procs"; exec "$@"'];
const BIND = ["sh", "-ec", 'mount --bind "$0" "$1"; shift; exec "$@"'];

export class TestDaemon {
  readonly dataDir: string;
  readonly #flags: readonly string[];
  readonly #main: string;
  #child: ChildProcess | undefined;
  #ended: Promise<number | string> = Promise.resolve(0);
  readonly #namespace: string | undefined;
  readonly #around: Surroundings;
  #agent: Agent | undefined;
  #output = "";
  url = "";
  /** From its next start on, the daemon sees the second path of each entry at the first. */
  readonly mounts: Record<string, string> = {};

  private constructor(
    dataDir: string,
    main: string,
    flags: readonly string[],
    around: Surroundings,
  ) {
    this.dataDir = dataDir;
    this.#main = main;
    this.#flags = flags;
    this.#namespace = around.namespace;
    this.#around = around;
  }

  /**
   * Creates a daemon with a fresh data folder, without starting it.
   * @param around with a network namespace, the API is reached through the daemon's socket
   */
  static async make(
    driver: "auto" | "rootfs" | "qemu" | "exec",
    flags: readonly string[] = [],
    around: Surroundings = {},
  ) {
    const dataDir = around.dataDir ?? (await mkdtemp(join(tmpdir(), "tc-e2e-")));
    const all = ["--driver", driver, "--guest-dir", guestDir, "--log-level", "info"];
    // Most tests check that deleted artifacts are gone, so there is no grace period.
    all.push("--artifact-grace", "0s");
    // Warm VMs appear depending on a test's pace, and would look like leftovers.
    all.push("--sandbox-pool-size", "0");
    // The tests must not depend on how full the host's disk is.
    all.push("--storage-thresholds", "100,100,100", ...flags);
    return new TestDaemon(dataDir, around.main ?? (await buildExecutable()), all, around);
  }

  /** Moves the data folder of this stopped node to another path, and returns the node there. */
  async moved(): Promise<TestDaemon> {
    const dataDir = `${this.dataDir}-moved`;
    await rename(this.dataDir, dataDir);
    return new TestDaemon(dataDir, this.#main, this.#flags, this.#around);
  }

  get pid(): number {
    const pid = this.#child?.pid;
    if (pid === undefined) throw new Error("the daemon does not run");
    return pid;
  }

  get isRunning(): boolean {
    return this.#child?.exitCode === null && this.#child.signalCode === null;
  }

  /** Everything the process has written to stderr, over all its restarts. */
  get output(): string {
    return this.#output;
  }

  /** Waits until the log contains the text. An HTTP response can arrive before its log line. */
  async says(text: string, timeoutMs = 30_000): Promise<void> {
    await waitFor(`"${text}" in its log`, () => this.#output.includes(text), timeoutMs).catch(
      (error: unknown) => {
        throw new Error(`the log lacks "${text}":\n${this.#output}`, { cause: error });
      },
    );
  }

  /**
   * Starts the daemon and waits until it is ready.
   * @param options.flags apply to this start only
   * @param options.probe `/healthz` for a daemon that does not become ready
   * @returns the milliseconds that took
   */
  async start({ flags = [] as readonly string[], probe = "/readyz" } = {}): Promise<number> {
    const began = performance.now();
    const { seenAt = this.dataDir, env = {}, cgroup, hasOwnSession = false } = this.#around;
    const args = ["daemon", "--data-dir", seenAt, "--listen", "127.0.0.1:0"];
    const own = [
      ...(this.#around.wrapper ?? []),
      "/usr" in this.mounts ? "/usr/local/bin/node" : process.execPath,
      this.#main,
      ...args,
      ...this.#flags,
      ...flags,
    ];
    const mounts = { ...(seenAt !== this.dataDir && { [seenAt]: this.dataDir }), ...this.mounts };
    const binds = Object.entries(mounts).flatMap(([at, path]) => [...BIND, path, at]);
    const command = binds.length === 0 ? own : ["unshare", "--mount", ...binds, ...own];
    // `ip netns exec` mounts a new /sys, in which the daemon would not find its cgroup's limits.
    const enter = (namespace: string) =>
      cgroup === undefined
        ? ["ip", "netns", "exec", namespace]
        : ["nsenter", `--net=/run/netns/${namespace}`];
    const inside = this.#namespace === undefined ? [] : enter(this.#namespace);
    const limited = cgroup === undefined ? [] : [...ENTER_CGROUP, cgroup];
    const [program = "", ...rest] = [...limited, ...inside, ...command];
    const child = spawn(program, rest, {
      stdio: ["ignore", "ignore", "pipe"],
      env: toDaemonEnvironment(own, env),
      detached: hasOwnSession,
    });
    this.#child = child;
    recordStart(this);
    // Node's global agent would keep a connection to the previous process.
    await this.#agent?.destroy();
    const socketPath = join(this.dataDir, "templatecenter.sock");
    this.#agent =
      this.#namespace === undefined && this.#around.usesSocket !== true
        ? new Agent({ connect: { ca: this.#around.ca } })
        : new Agent({ connect: { socketPath } });
    child.stderr.on("data", (bytes: Buffer) => (this.#output += bytes.toString()));
    this.#ended = new Promise((resolve) =>
      child.once("exit", (code, signal) => resolve(code ?? signal ?? "?")),
    );
    this.url = await waitFor("the daemon", async () => {
      if (child.exitCode !== null) throw new Error(`the daemon ended: ${this.#output}`);
      const text = await readFile(join(this.dataDir, "daemon.json"), "utf8").catch(() => "{}");
      const { url, pid } = JSON.parse(text) as { url?: string; pid?: number };
      if (url === undefined || pid !== child.pid) return undefined;
      const ready = await this.fetch(url, probe).catch(() => undefined);
      return ready?.ok === true ? url : undefined;
    });
    return performance.now() - began;
  }

  async fetch(url: string, path: string, options: Parameters<typeof fetch>[1] = {}) {
    const dispatcher = this.#agent;
    const all = dispatcher === undefined ? options : { ...options, dispatcher };
    try {
      return await fetch(`${url}${path}`, all);
    } catch (error) {
      // "fetch failed" does not say why a daemon has crashed.
      if (error instanceof TypeError)
        error.message += `; its log ends:\n${this.#output.slice(-3_000)}`;
      throw error;
    }
  }

  /** Resolves with the exit code or signal when the process has ended. */
  get exited(): Promise<number | string> {
    return this.#ended;
  }

  signal(name: NodeJS.Signals): void {
    this.#child?.kill(name);
  }

  /** Sends SIGKILL and waits until the process is gone. */
  async kill(): Promise<void> {
    this.#child?.kill("SIGKILL");
    await this.#ended;
  }

  /**
   * Sends SIGTERM.
   * @returns the exit code and the milliseconds until exit
   */
  async stop(): Promise<{ code: number | string; milliseconds: number }> {
    const began = performance.now();
    this.#child?.kill("SIGTERM");
    const code = await Promise.race([
      this.#ended,
      sleep(scaled(30_000), "timeout", { ref: false }),
    ]);
    return { code, milliseconds: performance.now() - began };
  }

  /** Kills the daemon and every guest below its folder. */
  async killAll(): Promise<void> {
    await this.kill();
    await this.#agent?.destroy();
    await waitFor("guests to end", async () => {
      const pids = await processesBelow(this.dataDir);
      for (const pid of pids) {
        try {
          process.kill(pid, "SIGKILL");
        } catch {
          // The process has just ended.
        }
      }
      return pids.length === 0;
    });
  }

  /** Like `killAll`, and then removes the folder. */
  async remove(): Promise<void> {
    await this.killAll();
    if (this.#around.dataDir === undefined) {
      await rm(this.dataDir, { recursive: true, force: true });
    }
  }

  /** Sends the token of the daemon's `--api-token-file`, if the daemon has that flag. */
  async request(method: string, path: string, body?: unknown): Promise<ApiResponse> {
    const tokenFile = this.#flags.find((_, at) => this.#flags[at - 1] === "--api-token-file");
    const token = tokenFile && (await readFile(tokenFile, "utf8")).split("\n")[0];
    const response = await this.fetch(this.url, path, {
      method,
      headers: {
        ...(token && { authorization: `Bearer ${token}` }),
        ...(body !== undefined && { "content-type": "application/json" }),
      },
      ...(body !== undefined && { body: JSON.stringify(body) }),
    });
    const text = await response.text();
    return { status: response.status, body: text === "" ? {} : (JSON.parse(text) as Row) };
  }

  async get(path: string): Promise<Row> {
    const { status, body } = await this.request("GET", path);
    if (status !== 200) throw new Error(`GET ${path}: ${status} ${JSON.stringify(body)}`);
    return body;
  }

  async items(path: string): Promise<Row[]> {
    return (await this.get(path))["items"] as Row[];
  }

  async submit(request: Row): Promise<Job> {
    const { status, body } = await this.request("POST", "/v1/templates/from-image", request);
    if (status !== 202) throw new Error(`submit: ${status} ${JSON.stringify(body)}`);
    return body as Job;
  }

  async job(jobId: string): Promise<Job> {
    return (await this.get(`/v1/jobs/${jobId}`)) as Job;
  }

  async log(jobId: string): Promise<string[]> {
    const lines = await this.items(`/v1/jobs/${jobId}/log`);
    return lines.map((line) => String(line["message"]));
  }

  /** Waits until the job has ended, and returns it. */
  ended(jobId: string, timeoutMs = 240_000): Promise<Job> {
    return waitFor(
      `the end of job ${jobId}`,
      async () => {
        // Another member may not know the job yet.
        const { status, body } = await this.request("GET", `/v1/jobs/${jobId}`);
        return status !== 200 || isActive(body as Job) ? undefined : (body as Job);
      },
      timeoutMs,
    );
  }

  /** Runs the command-line client against this daemon. */
  cli(args: readonly string[]): Promise<{ code: number; stdout: string; stderr: string }> {
    return runCli(this.#main, ["--data-dir", this.dataDir, ...args]);
  }

  /** Leaves out the base snapshots. */
  async sandboxFolders(): Promise<string[]> {
    return (await this.names("sandboxes")).filter((name) => name !== ".bases");
  }

  /** Lists the names in a subfolder of the data folder; empty if the subfolder does not exist. */
  async names(folder: string): Promise<string[]> {
    return (await readdir(join(this.dataDir, folder)).catch(() => [])).sort();
  }
}

export function runCli(
  main: string,
  args: readonly string[],
  node = process.execPath,
): Promise<{ code: number; stdout: string; stderr: string }> {
  return new Promise((resolve) => {
    execFile(node, [main, ...args], (error, stdout, stderr) => {
      const code = error === null ? 0 : typeof error.code === "number" ? error.code : -1;
      resolve({ code, stdout, stderr });
    });
  });
}

export interface Frame {
  readonly event: string;
  readonly data: Row;
}

/** Yields server-sent events until the stream ends or `signal` fires. */
export async function* frames(url: string, signal: AbortSignal): AsyncGenerator<Frame> {
  const response = await fetch(url, { signal });
  if (response.body === null) throw new Error("no body");
  let buffer = "";
  const decoder = new TextDecoder();
  for await (const bytes of response.body) {
    buffer += decoder.decode(bytes as Uint8Array, { stream: true });
    for (let at = buffer.indexOf("\n\n"); at >= 0; at = buffer.indexOf("\n\n")) {
      const lines = buffer.slice(0, at).split("\n");
      buffer = buffer.slice(at + 2);
      const field = (name: string) =>
        lines
          .filter((line) => line.startsWith(`${name}:`))
          .map((line) => line.slice(name.length + 1).trimStart())
          .join("\n");
      if (field("data") !== "") {
        yield { event: field("event"), data: JSON.parse(field("data")) as Row };
      }
    }
  }
}
