/** Makes the mounts and limits of `GuestOptions` in a guest. Its names are part of its identity. */
import { constants } from "node:os";
import { AppError, type GuestOptions, ULIMIT_NAMES } from "../../domain/index.ts";
import { AgentConnection } from "./agent-connection.ts";
import { describeErrno } from "./errors.ts";
import { readEntry, workOn, writeBytes } from "./file-work.ts";
import { type Part, REQUEST } from "./frames.ts";
import { makeFolder } from "./guest-commands.ts";
import { runTool } from "./guest-volumes.ts";
import { assertAgentCan, listEarlyMountPoints } from "../old-guests/index.ts";

/** From <sys/mount.h>. */
const MS = {
  ro: 1,
  nosuid: 2,
  nodev: 4,
  noexec: 8,
  remount: 32,
  noatime: 1_024,
  bind: 4_096,
  rec: 16_384,
} as const;
/** Options of `mount` that set a flag, each with the option that clears it. */
const FLAG_WORDS = [
  ["ro", "rw"],
  ["nosuid", "suid"],
  ["nodev", "dev"],
  ["noexec", "exec"],
  ["noatime", "relatime"],
] as const;
const CGROUP = "/sys/fs/cgroup";
/** The guest's own /proc comes only with its first process. */
const EARLY_PROC = "/dev/.proc";
/** Linux allows no process more open files. */
const MAX_OPEN_FILES = 1_048_576;
const CPU_PERIOD_US = 100_000;
const TMPFS_MODE = 0o1777;

const refusal = (what: string, errno: number): AppError =>
  new AppError("invalid_request", `the guest refuses ${what}: ${describeErrno(errno)}`);

/** @throws AppError invalid_request, driver_unsupported */
async function send(connection: AgentConnection, what: string, type: number, ...payload: Part[]) {
  await connection.ready;
  assertAgentCan(connection, "mountAndLimit", what);
  const { error } = (await connection.open(type, ...payload).collect()).end;
  if (error !== 0) throw refusal(what, error);
}

const mount = (
  connection: AgentConnection,
  what: string,
  target: string,
  {
    flags = 0,
    type = "",
    source = type,
    data = "",
  }: { flags?: number; type?: string; source?: string; data?: string },
) => send(connection, what, REQUEST.mount, flags, source, target, type, data);

async function writeSetting(connection: AgentConnection, what: string, path: string, text: string) {
  const error = await writeBytes(connection, path, Buffer.from(text));
  if (error !== 0) throw refusal(what, error);
}

function parseMountOptions(text: string) {
  let flags = MS.noexec | MS.nosuid | MS.nodev;
  const data: string[] = [];
  for (const word of text.split(",").filter((option) => option !== "" && option !== "defaults")) {
    const [name] = FLAG_WORDS.find(([set, clear]) => word === set || word === clear) ?? [];
    if (name === undefined) data.push(word);
    else flags = word === name ? flags | MS[name] : flags & ~MS[name];
  }
  return { flags, data: data.join(",") };
}

/**
 * Returns the option that gives a tmpfs the mode of its folder. A new folder gets the usual mode of
 * a tmpfs, so that the next boot finds the same.
 */
async function inheritMode(connection: AgentConnection, path: string, isNew: boolean) {
  if (isNew) await workOn(connection, "c", path, { number: TMPFS_MODE });
  const mode = isNew ? TMPFS_MODE : (await readEntry(connection, `${path}/.`)).mode;
  return `mode=${mode.toString(8)}`;
}

/** @throws AppError as `applyGuestOptions`, of which this is a part */
export async function mountTmpfs(
  connection: AgentConnection,
  { tmpfs = [], container }: GuestOptions,
): Promise<void> {
  for (const { path, options = "" } of tmpfs.toSorted((a, b) => a.path.length - b.path.length)) {
    const isNew = await makeFolder(connection, path);
    const mode = container === undefined ? "" : await inheritMode(connection, path, isNew);
    await mount(connection, `the tmpfs ${path}`, path, {
      type: "tmpfs",
      ...parseMountOptions(`${mode},${options}`),
    });
  }
}

async function applyMounts(connection: AgentConnection, options: GuestOptions) {
  const { writable_folders = [], shm_bytes, read_only = false } = options;
  for (const { path, is_file } of listEarlyMountPoints(connection, options)) {
    await makeFolder(connection, is_file ? path.replace(/[^/]+$/, "") : path);
    if (is_file) await writeBytes(connection, path, Buffer.alloc(0), { onlyNew: true });
  }
  for (const path of writable_folders) {
    await makeFolder(connection, path);
    if (read_only)
      await mount(connection, `the folder ${path}`, path, {
        source: path,
        flags: MS.bind | MS.rec,
      });
  }
  await mountTmpfs(connection, options);
  if (shm_bytes !== undefined)
    await mount(connection, "the size of /dev/shm", "/dev/shm", {
      flags: MS.remount,
      data: `size=${shm_bytes}`,
    });
  if (read_only)
    await mount(connection, "a read-only root", "/", { flags: MS.remount | MS.bind | MS.ro });
}

async function applyLimits(
  connection: AgentConnection,
  { ulimits = [], pids_limit }: GuestOptions,
) {
  if (ulimits.length === 0 && pids_limit === undefined) return;
  const group = `${CGROUP}/commands`;
  if (pids_limit !== undefined) {
    await makeFolder(connection, group);
    await writeSetting(connection, "pids_limit", `${CGROUP}/cgroup.subtree_control`, "+pids");
    await writeSetting(connection, "pids_limit", `${group}/pids.max`, String(pids_limit));
  }
  const limits = ulimits.flatMap(({ name, soft, hard }) => {
    const toValue = (value: number): bigint => {
      const wanted = value < 0 || !Number.isSafeInteger(value) ? Infinity : value;
      if (name === "nofile") return BigInt(Math.min(wanted, MAX_OPEN_FILES));
      return wanted === Infinity ? -1n : BigInt(wanted);
    };
    return [ULIMIT_NAMES.indexOf(name), toValue(soft), toValue(hard)];
  });
  await send(
    connection,
    "limits",
    REQUEST.limit,
    pids_limit === undefined ? "" : `${group}/cgroup.procs`,
    ...limits,
  );
}

/** @throws AppError invalid_request */
export async function limitContainer(
  connection: AgentConnection,
  { container = {} }: GuestOptions = {},
): Promise<void> {
  const { memory_bytes, cpu_millis } = container;
  const files: string[] = [];
  if (memory_bytes !== undefined) files.push("memory.max", String(memory_bytes));
  if (cpu_millis !== undefined)
    files.push("cpu.max", `${(cpu_millis * CPU_PERIOD_US) / 1_000} ${CPU_PERIOD_US}`);
  if (files.length === 0) return;
  const { error } = await workOn(connection, "g", "", { rest: files });
  // If the agent lacks the request or the kernel the controller, the sandbox's size is the limit.
  if (![0, constants.errno.ENOSYS, constants.errno.ENOENT].includes(error))
    throw refusal("the container's limits", error);
}

async function applySysctls(
  connection: AgentConnection,
  { sysctls: given, domain_name }: GuestOptions,
) {
  const sysctls = {
    ...(domain_name !== undefined && { "kernel.domainname": domain_name }),
    ...given,
  };
  if (Object.keys(sysctls).length === 0) return;
  await makeFolder(connection, EARLY_PROC);
  await mount(connection, "sysctls", EARLY_PROC, { type: "proc" });
  for (const [name, value] of Object.entries(sysctls))
    await writeSetting(
      connection,
      `the sysctl ${name}`,
      `${EARLY_PROC}/sys/${name.replaceAll(".", "/")}`,
      value,
    );
  await runTool(connection, "umount", EARLY_PROC);
  await runTool(connection, "rmdir", EARLY_PROC);
}

async function applyMacAddress(connection: AgentConnection, { mac_address }: GuestOptions) {
  if (mac_address === undefined) return;
  const problem = await runTool(connection, "ip", "link", "set", "eth0", "address", mac_address);
  if (problem !== "")
    throw new AppError("invalid_request", `the guest refuses its MAC address: ${problem}`);
}

/** @throws AppError invalid_request, file_failed; driver_unsupported if the agent cannot */
export async function applyGuestOptions(
  connection: AgentConnection,
  options: GuestOptions,
  containerFolder?: string,
): Promise<void> {
  // The root may be read-only afterwards. The command's start tries again, and reports a failure.
  if (containerFolder?.startsWith("/") === true)
    await makeFolder(connection, containerFolder).catch(() => undefined);
  await applyMacAddress(connection, options);
  await applySysctls(connection, options);
  await applyMounts(connection, options);
  await applyLimits(connection, options);
  await limitContainer(connection, options);
}
