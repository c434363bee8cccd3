/** Guests in a network namespace of the test's own, in which all that they may reach stands. */
import { execFileSync, spawn, type ChildProcess } from "node:child_process";
import {
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { compileProgram } from "../../scripts/lib/program.mjs";
import type { NetworkConfig, NodeNetwork } from "../../src/domain/index.ts";
import { guestAssets } from "./guest.ts";

/** Addresses for documentation; each responds on port 80 with itself. */
export const HOSTS = [
  ...["127.0.0.1", "198.51.100.7", "198.51.100.8", "203.0.113.9"],
  ...["2001:db8::7", "2001:db8:1::8"],
] as const;
/** Names that the name server knows. */
export const DOMAINS: Readonly<Record<string, string>> = {
  "api.example.com": "198.51.100.7",
  "other.example.com": "198.51.100.8",
  "far.example.com": "203.0.113.77",
  "example.org": "203.0.113.9",
};
/** `echo` has TCP and UDP. `reset` resets a connection at the end of its input. */
export const LAB_PORTS = { echo: 7, reset: 82, closed: 83 } as const;

export type Rules = NetworkConfig;

export interface Calls {
  boot(templateId: string, rules: Rules | "isolated"): Promise<void>;
  /** Returns the milliseconds until the guest ran. */
  start(sandboxId: string, rules: Rules | "isolated", from?: string): Promise<number>;
  run(sandboxId: string, script: string): Promise<{ text: string; code: number }>;
  /** Calls the guest's own server through its forwarded port. */
  ask(sandboxId: string): Promise<string>;
  change(sandboxId: string, rules: Rules | "isolated"): Promise<void>;
  /** Replaces the node's rules, which are open at first. */
  setNode(network: Partial<NodeNetwork>): Promise<void>;
  /** Returns the host port of the guest's server. */
  port(sandboxId: string): Promise<number>;
  log(sandboxId: string): Promise<string>;
  snapshot(sandboxId: string, snapshotId: string): Promise<void>;
  rollback(sandboxId: string, to: string, rules: Rules): Promise<void>;
  /** Continues with a new driver, as the next daemon would. */
  reopen(): Promise<void>;
  warm(templateId: string, rules: Rules): Promise<void>;
  stop(sandboxId: string): Promise<void>;
  end(): Promise<void>;
}

export interface NetworkLab extends Calls {
  readonly dir: string;
  /** Compiles a C program, and copies it into a guest. */
  install(sandboxId: string, source: string, path: string): Promise<void>;
  close(): Promise<void>;
}

/** Sets the namespace up, and becomes the process that the arguments name. */
const SET_UP = `
ip link set lo up
sysctl -qw net.ipv4.ping_group_range="0 0"
for one in 198.51.100.7 198.51.100.8 198.51.100.53 198.51.100.54 203.0.113.9; do ip addr add $one/32 dev lo; done
for one in 2001:db8::7 2001:db8:1::8; do ip addr add $one/128 dev lo nodad; done
mount --bind "$1" /etc/resolv.conf
shift
exec "$@"
`;

export async function openNetworkLab(): Promise<NetworkLab> {
  await guestAssets();
  const program = await compileProgram("test/integration/runtime/network-process.ts");
  const dir = mkdtempSync(join(tmpdir(), "tc-net-"));
  const names = join(dir, "resolv.conf");
  writeFileSync(names, "nameserver 198.51.100.53\n");
  const args = ["-n", "-m", "sh", "-ec", SET_UP, "sh", names, process.execPath, program, dir];
  const lab = spawn("unshare", args, { stdio: ["pipe", "pipe", "inherit"] });
  const call = await createCaller(lab);
  const one = (name: keyof Calls) => [name, (...args: unknown[]) => call(name, args)] as const;
  const calls = Object.fromEntries(
    (
      [
        "boot",
        "start",
        "run",
        "ask",
        "change",
        "setNode",
        "port",
        "log",
        "snapshot",
        "rollback",
        "reopen",
        "warm",
        "stop",
      ] as const
    ).map(one),
  ) as unknown as Calls;
  return {
    ...calls,
    dir,
    end: () => Promise.resolve(),
    async install(sandboxId, source, path) {
      const program = join(dir, "program");
      execFileSync("musl-gcc", ["-static", "-Os", "-s", "-o", program, source]);
      for (const part of readFileSync(program, "base64").match(/.{1,40000}/g) ?? [])
        await calls.run(
          sandboxId,
          `echo ${part} | busybox base64 -d >> ${path}; busybox chmod +x ${path}`,
        );
    },
    async close() {
      const ended = new Promise((resolve) => lab.once("exit", resolve));
      await call("end", []);
      await ended;
      rmSync(dir, { recursive: true });
    },
  };
}

async function createCaller(lab: ChildProcess) {
  const waiting = new Map<number, (response: { value?: unknown; error?: string }) => void>();
  let count = 0;
  await new Promise<void>((resolve, reject) => {
    lab.once("exit", (code) => reject(new Error(`the namespace's process ended with ${code}`)));
    createInterface({ input: lab.stdout! }).on("line", (line) => {
      if (line === "ready") return resolve();
      const response = JSON.parse(line) as { id: number; value?: unknown; error?: string };
      waiting.get(response.id)?.(response);
    });
  });
  return (name: string, args: unknown[]) =>
    new Promise((resolve, reject) => {
      const id = ++count;
      waiting.set(id, ({ value, error }) =>
        error === undefined ? resolve(value) : reject(new Error(error)),
      );
      lab.stdin!.write(`${JSON.stringify([id, name, ...args])}\n`);
    });
}

/** Ids of the filters' processes that belong to a sandbox's folder. */
export const findFilters = (dir: string): number[] =>
  readdirSync("/proc").flatMap((pid) => {
    try {
      if (readlinkSync(`/proc/${pid}/fd/0`) !== dir) return [];
      return readFileSync(`/proc/${pid}/comm`, "utf8").startsWith("netfilter") ? [Number(pid)] : [];
    } catch {
      return [];
    }
  });
