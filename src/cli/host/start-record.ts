/** Records how a daemon was started, so that a command can start that daemon again. */
import { existsSync } from "node:fs";
import { readFile, readlink, stat } from "node:fs/promises";
import { join, resolve } from "node:path";
import { z } from "zod";
import type { CliIo } from "../../client/api/io.ts";
import { replaceFile } from "../../system/durable.ts";
import { isLoggingTo } from "../kit/background.ts";

const RECORD_FILE = "last-start.json";
export const LOG_FILE = "daemon.log";

/** The variables that configure a daemon. A join token applies only to the first start. */
const SETTING =
  /^(TEMPLATECENTER_(?!(JOIN|TOKEN|SERVER|DATA_DIR)$)\w+|OTEL_\w+|(HTTPS?|ALL|NO)_PROXY|AWS_(ACCESS_KEY_ID|SECRET_ACCESS_KEY|SESSION_TOKEN)|NODE_EXTRA_CA_CERTS|SSL_CERT_FILE|DOCKER_CONFIG|REGISTRY_AUTH_FILE)$/i;
const maybeSecret = (name: string, value: string): boolean =>
  /^AWS_|_(HEADERS|PASSWORD|SECRET|TOKEN|KEY)$/i.test(name) ||
  (!value.startsWith("/") && value.includes("@"));

/** The flags with a path that decides how guests run. */
const PATH_FLAGS = ["config", "guestDir"];

const recordSchema = z.object({
  pid: z.number(),
  mode: z.enum(["detached", "foreground", "systemd"]),
  cwd: z.string(),
  boot_id: z.string(),
  namespaces: z.string(),
  flags: z.record(z.string(), z.string()),
  /** Null for a value that may be a secret, which is not stored. */
  variables: z.record(z.string(), z.string().nullable()),
});
export type StartRecord = z.infer<typeof recordSchema>;

/** Values by commander's names, such as `nodeId`. */
export type DaemonFlags = Readonly<Record<string, string>>;

export interface DaemonStart {
  readonly flags: DaemonFlags;
  readonly env: CliIo["env"];
}

async function readPlace(): Promise<Pick<StartRecord, "boot_id" | "namespaces">> {
  const links = ["mnt", "net"].map((name) => readlink(`/proc/self/ns/${name}`).catch(() => ""));
  return {
    boot_id: (await readFile("/proc/sys/kernel/random/boot_id", "utf8").catch(() => "")).trim(),
    namespaces: (await Promise.all(links)).join(" "),
  };
}

/** Call this in the daemon's process, while it has the catalog's lock. */
export async function writeStartRecord(dataDir: string, start: DaemonStart): Promise<void> {
  const { join: _token, dataDir: _folder, ...flags } = start.flags;
  const attached = start.env["NOTIFY_SOCKET"] === undefined ? "foreground" : "systemd";
  const variables = Object.entries(start.env)
    .filter(([name]) => SETTING.test(name))
    .map(([name, value = ""]) => [name, maybeSecret(name, value) ? null : value] as const);
  const record: StartRecord = {
    pid: process.pid,
    mode: isLoggingTo(join(dataDir, LOG_FILE)) ? "detached" : attached,
    cwd: process.cwd(),
    ...(await readPlace()),
    flags,
    variables: Object.fromEntries(variables),
  };
  const text = `${JSON.stringify(record, null, 2)}\n`;
  await replaceFile(join(dataDir, RECORD_FILE), text, { mode: 0o600, flush: "none" });
}

/** Undefined unless the folder's last daemon has written the record. */
export async function readStartRecord(dataDir: string): Promise<StartRecord | undefined> {
  const read = async (name: string): Promise<unknown> =>
    JSON.parse(await readFile(join(dataDir, name), "utf8"));
  try {
    const record = recordSchema.parse(await read(RECORD_FILE));
    const { pid } = recordSchema.pick({ pid: true }).parse(await read("daemon.json"));
    return pid === record.pid ? record : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the start of the folder's daemon while that daemon runs, without its secrets. */
export async function readRunningStart(dataDir: string): Promise<DaemonStart | undefined> {
  const record = await readStartRecord(dataDir);
  if (record === undefined || !existsSync(`/proc/${record.pid}`)) return undefined;
  const paths = PATH_FLAGS.flatMap((name) => {
    const path = record.flags[name];
    return path === undefined ? [] : [[name, resolve(record.cwd, path)] as const];
  });
  const variables = Object.entries(record.variables).flatMap(([name, value]) =>
    value === null ? [] : [[name, value] as const],
  );
  const flags = { ...record.flags, ...Object.fromEntries(paths) };
  return { flags, env: Object.fromEntries(variables) };
}

/** The recorded start, or the reason why this process cannot repeat it. */
type Repeat = { readonly start: DaemonStart } | { readonly obstacle: string };

/**
 * Enters the working directory of the recorded start, because its settings may have relative paths.
 */
export async function prepareRepeat(
  { env }: CliIo,
  dataDir: string,
  record: StartRecord | undefined,
): Promise<Repeat> {
  if (record === undefined) return { obstacle: "the options of its last start are not known" };
  if (record.mode === "systemd") return { obstacle: "it is a service of systemd" };
  // Root must neither run what another user has written, nor leave its own files in that folder.
  if ((await stat(join(dataDir, RECORD_FILE))).uid !== process.getuid?.())
    return { obstacle: "it belongs to another user" };
  const { boot_id, namespaces } = await readPlace();
  if (boot_id === record.boot_id && namespaces !== record.namespaces)
    return { obstacle: "it was started in another container or namespace" };
  const own = Object.entries(record.variables).map(
    ([name, value]) => [name, value ?? env[name]] as const,
  );
  const [missing] = own.find(([, value]) => value === undefined) ?? [];
  if (missing !== undefined)
    return { obstacle: `it needs the variable ${missing}, which is not set here` };
  try {
    process.chdir(record.cwd);
  } catch {
    // Most configurations have no relative path, and work without that folder.
  }
  const others = Object.entries(env).filter(([name]) => !SETTING.test(name));
  const flags = { ...record.flags, dataDir };
  return { start: { flags, env: Object.fromEntries([...others, ...own]) } };
}
