/** Builds the command lines of the launcher (native/host/launcher), and runs its small commands. */
import { execFile } from "node:child_process";
import { realpath } from "node:fs/promises";
import { dirname, join, resolve } from "node:path";
import type { Duplex } from "node:stream";
import { promisify } from "node:util";
import { z } from "zod";
import { findProgram } from "../../../system/programs.ts";
import type { VmCgroup } from "../../vm/cgroups/cgroups.ts";
import { spawnDetached } from "./spawner.ts";

const LAUNCHER = findProgram("launcher");
const OPEN_SHIM = findProgram("open-shim.so");

/** Where the launcher searches for QEMU. */
export const SEARCH_PATH = "/usr/local/bin:/usr/bin:/bin";

export type Command = readonly [program: string, args: readonly string[]];

/** What a confined process may use. Relative paths begin at its working directory. */
export interface Access {
  readonly read?: readonly string[];
  /** Existing files. */
  readonly write?: readonly string[];
  /** Folders whose files it may read, or read and write, also those that come after its start. */
  readonly readIn?: readonly string[];
  readonly writeIn?: readonly string[];
  /** A memory file that it maps copy-on-write, and so only reads. */
  readonly privateMemory?: string;
  /** The plan and the packs of the memory layer over that file, which it inherits read-only. */
  readonly layer?: readonly string[];
  /** The folder with the MACs of disk layers, whose files it may read but not list. */
  readonly macsDir?: string | undefined;
  /** A folder that is created for it, in which it may create and write regular files. */
  readonly scratch?: string;
  /** At most two Unix sockets, which it inherits as listeners. */
  readonly listen?: readonly string[];
  /** A Unix socket at which it accepts the disk server's connection. */
  readonly disk?: string;
  /** The descriptor of a monitor to which the shim is connected. */
  readonly monitorFd?: number;
  readonly usesKvm?: boolean;
}

/** Not whole prefixes, whose `etc` and `var` may have the daemon's configuration and data. */
const PROGRAM_FOLDERS = ["bin", "lib", "lib64", "libexec", "share"];

const SYSTEM_PATHS = [
  ...["/lib", "/lib64", "/nix/store", dirname(LAUNCHER)],
  ...["/etc/ld.so.cache", "/etc/localtime", "/etc/gnutls", "/etc/crypto-policies"],
  ...["/dev/urandom", "/proc/sys/crypto", "/proc/sys/vm/overcommit_memory"],
  ...["/proc/sys/vm/max_map_count", "/sys/devices/system/cpu", "/sys/devices/system/node"],
  ...["/sys/kernel/mm/transparent_hugepage", "/sys/module/kvm_intel", "/sys/module/kvm_amd"],
];

/** Returns the prefix under which a program is installed, such as /opt/qemu behind a link. */
async function findPrefix(program: string): Promise<string | undefined> {
  for (const folder of SEARCH_PATH.split(":")) {
    const path = await realpath(resolve(folder, program)).catch(() => undefined);
    if (path !== undefined) return dirname(dirname(path));
  }
  return undefined;
}

const prefixes = new Map<string, string>();

async function listSystemPaths(program: string): Promise<string[]> {
  const prefix = prefixes.get(program) ?? (await findPrefix(program));
  if (prefix !== undefined) prefixes.set(program, prefix);
  const all = new Set(["/usr", "/usr/local", prefix ?? "/usr"]);
  const folders = [...all].flatMap((folder) => PROGRAM_FOLDERS.map((name) => join(folder, name)));
  return [...folders, ...SYSTEM_PATHS];
}

/**
 * Changes a command to one that runs with nothing but the access and the system's programs.
 * @param refusalsFd the spawner's descriptor `refusals`, without which no refused call is logged
 */
export async function withConfinement(
  [program, args]: Command,
  access: Access,
  refusalsFd?: number,
): Promise<Command> {
  const option = (name: string, ...values: readonly (string | undefined)[]) =>
    values.flatMap((value) => (value === undefined ? [] : `${name}=${value}`));
  const { read = [], write = [], listen = [] } = access;
  const options = [
    ...option("system", ...(await listSystemPaths(program))),
    ...option("shim", OPEN_SHIM),
    ...option("read", ...read),
    ...option("write", "/dev/null", access.usesKvm === true ? "/dev/kvm" : undefined, ...write),
    ...option("read-in", ...(access.readIn ?? [])),
    ...option("write-in", ...(access.writeIn ?? [])),
    ...option("private", access.privateMemory),
    ...option("layer", ...(access.layer ?? [])),
    ...option("macs", access.macsDir),
    ...option("scratch", access.scratch),
    ...option("listen", ...listen),
    ...option("disk", access.disk),
    ...option("monitor", access.monitorFd?.toString()),
    ...option("refusals", refusalsFd?.toString()),
  ];
  return [LAUNCHER, ["confine", ...options, "--", program, ...args]];
}

/** Changes a command to one that creates the cgroup and runs in it. */
export function withCgroup(command: Command, cgroup: VmCgroup | undefined): Command {
  if (cgroup === undefined) return command;
  const settings = Object.entries(cgroup.settings).map(([file, value]) => `${file}=${value}`);
  return [LAUNCHER, ["enter", cgroup.dir, ...settings, "--", command[0], ...command[1]]];
}

const supportSchema = z.object({ landlock: z.number(), seccomp: z.boolean() });
/** `landlock` is the version of its interface, and 0 without it. */
export type KernelSupport = z.infer<typeof supportSchema>;

/** Finds out what the launcher can enforce on this host. @throws Error when it cannot be run */
export async function probeKernel(): Promise<KernelSupport> {
  const { stdout } = await promisify(execFile)(LAUNCHER, ["probe"], { timeout: 30_000 });
  return supportSchema.parse(JSON.parse(stdout));
}

/** A file for reading, or a connection to a Unix socket. */
export type Passed = { readonly file: string } | { readonly socket: string };

/**
 * Connects to a Unix socket, and sends a descriptor before anything else.
 * @param socket relative to `dir`, like `log`, which gets the reason if a connection fails
 * @throws Error when the file cannot be opened
 */
export async function connectWithDescriptor(
  dir: string,
  { socket, log }: { socket: string; log: string },
  passed: Passed,
): Promise<Duplex> {
  const output = { append: log };
  const { channels } = await spawnDetached({
    program: LAUNCHER,
    args: ["relay", socket, ...("socket" in passed ? [passed.socket] : [])],
    cwd: dir,
    env: {},
    descriptors: ["channel", output, output, "file" in passed ? { read: passed.file } : "closed"],
  });
  return channels[0] as Duplex;
}
