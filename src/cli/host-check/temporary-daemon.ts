/**
 * Starts the daemon in which `doctor --sandboxes` works. The host's own daemon would keep jobs,
 * artifacts and audit rows of the check, and would send them to its cluster and its webhooks.
 */
import { randomBytes } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { execa } from "execa";
import { stringify } from "smol-toml";
import { type Client, createClient, findTarget } from "../../client/api/client.ts";
import type { CliIo } from "../../client/api/io.ts";
import { createOverloadRetry } from "../../client/api/retry.ts";
import type { Config } from "../../daemon/host/config.ts";
import { startInBackground } from "../kit/background.ts";

/** The settings that decide how guests run. All others could connect the daemon to something. */
const COPIED_KEYS = [
  ...["accelerator", "kvm_trial_timeout", "nested_virtualization", "session_term"],
  ...["guest_dir", "guest_cpu", "guest_subnet", "memory_reserve", "sandbox_pool_size"],
  ...["vm_workers", "concurrent_boots"],
];
/** These variables belong to the host's own daemon. */
const DROPPED_VARIABLES = /^(?:TEMPLATECENTER_|OTEL_|NOTIFY_SOCKET$|WATCHDOG_|JOURNAL_STREAM$)/;
const LOG = "daemon.log";
const POLL_MS = 50;
const LAST_LINES = 20;

export interface TemporaryDaemon {
  readonly pid: number;
  readonly dataDir: string;
  readonly client: Client;
  /** Runs a command of this program against the daemon. @throws Error if the command fails */
  runCommand(words: readonly string[]): Promise<void>;
}

async function writeConfig(dir: string, config: Config, reachable: readonly string[]) {
  const [path, tokenFile] = [join(dir, "config.toml"), join(dir, "token")];
  // A guest connects as the daemon's user, so only a token keeps a guest from the API.
  await writeFile(tokenFile, randomBytes(24).toString("hex"), { mode: 0o600 });
  const settings = {
    ...Object.fromEntries(Object.entries(config).filter(([key]) => COPIED_KEYS.includes(key))),
    node_id: "doctor",
    driver: "qemu",
    listen: "127.0.0.1:0",
    p2p_listen: "/ip4/127.0.0.1/tcp/0",
    api_token_file: tokenFile,
    guest_network_allow: reachable,
    // The daemon would move the caller's processes into cgroups that nobody removes.
    cgroups: "off",
    storage_thresholds: "100,100,100",
    log_level: "warn",
    log_format: "pretty",
  };
  await writeFile(path, stringify(settings));
  return path;
}

/** Returns the daemon's last warnings and errors. */
export async function readDaemonLog(dir: string): Promise<string[]> {
  const text = await readFile(join(dir, LOG), "utf8").catch(() => "");
  return text.split("\n").filter(Boolean).slice(-LAST_LINES);
}

/**
 * Resolves when the daemon responds. It runs in `dir`, so it ends with that temporary folder.
 * @param reachable the host's addresses to which guests may connect
 */
export async function startTemporaryDaemon(
  io: CliIo,
  { dir, config, reachable }: { dir: string; config: Config; reachable: readonly string[] },
): Promise<TemporaryDaemon> {
  const dataDir = join(dir, "data");
  const env = Object.fromEntries(
    Object.entries(io.env).filter(([name]) => !DROPPED_VARIABLES.test(name)),
  );
  const file = await writeConfig(dir, config, reachable);
  const words = ["daemon", "--data-dir", dataDir, "--config", file];
  const { child } = await startInBackground(words, join(dir, LOG), { env, cwd: dir });
  const target = await findTarget({ ...io, env }, { dataDir });
  const client = createClient(target, io.interrupted, createOverloadRetry(io));
  io.interrupted.addEventListener("abort", () => client.close());
  const runCommand = async (command: readonly string[]) => {
    const args = [...process.argv.slice(1, 2), "--data-dir", dataDir, ...command];
    const place = { cwd: dir, env, extendEnv: false, detached: true };
    await execa(process.execPath, args, { ...place, stdin: "ignore" });
  };
  while (child.pid !== undefined && child.exitCode === null && child.signalCode === null) {
    const node = await client.call("GET /v1/nodes/self").catch(() => undefined);
    if (node !== undefined) return { pid: child.pid, dataDir, client, runCommand };
    await io.clock.sleep(POLL_MS, { signal: io.interrupted });
  }
  const error = (await readDaemonLog(dir)).findLast((line) => line.startsWith("error: "));
  throw new Error(error?.slice("error: ".length) ?? "the temporary daemon has ended");
}
