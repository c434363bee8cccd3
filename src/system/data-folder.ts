/** Chooses the data folder when none is named: the system's folder, or the user's own. */
import { accessSync, constants, existsSync, statSync } from "node:fs";
import { userInfo } from "node:os";
import { dirname, isAbsolute, join } from "node:path";

type Environment = Readonly<Record<string, string | undefined>>;

export const SYSTEM_DATA_DIR = "/var/lib/templatecenter";
export const SOCKET_NAME = "templatecenter.sock";
export const DATA_ID_FILE = "data-id";
const SERVICE_USER = "templatecenter";

/** Reports whether this process may create the folder, or files in it. */
export function isWritable(folder: string): boolean {
  if (!existsSync(folder)) return isWritable(dirname(folder));
  try {
    accessSync(folder, constants.W_OK | constants.X_OK);
    return true;
  } catch {
    return false;
  }
}

/** A container's user often has no account. */
function readAccount(): { username?: string; homedir?: string } {
  try {
    return userInfo();
  } catch {
    return {};
  }
}

const ifAbsolute = (path = ""): string | undefined => (isAbsolute(path) ? path : undefined);

/** Ignores relative paths, as the XDG specification demands. Undefined without a home folder. */
export function userDataDir(env: Environment): string | undefined {
  const base = ifAbsolute(env["XDG_DATA_HOME"]);
  if (base !== undefined) return join(base, "templatecenter");
  const home = ifAbsolute(env["HOME"]) ?? ifAbsolute(readAccount().homedir);
  return home === undefined ? undefined : join(home, ".local/share/templatecenter");
}

function mayBeOwner(path: string): boolean {
  try {
    return statSync(path).uid === process.getuid?.();
  } catch (error) {
    // A failing disk hides the owner.
    return !["ENOENT", "ENOTDIR", "EACCES"].includes((error as NodeJS.ErrnoException).code ?? "");
  }
}

/** The account counts too, because an unmounted disk leaves no folder with its owner. */
function isServiceUser(): boolean {
  if (process.getuid?.() === 0) return true;
  if ([SYSTEM_DATA_DIR, join(SYSTEM_DATA_DIR, "catalog")].some(mayBeOwner)) return true;
  const { username, homedir } = readAccount();
  return username === SERVICE_USER || homedir === SYSTEM_DATA_DIR;
}

/** A daemon writes this file once it listens, so a failed start does not count. */
const hasServed = (dataDir: string): boolean => existsSync(join(dataDir, "daemon.json"));

/**
 * Returns the folder of a daemon that this user starts. The service's user gets the system's folder
 * even while it is not writable: a daemon must fail rather than start without its data.
 */
export function daemonDataDir(env: Environment): string {
  const own = userDataDir(env);
  if (own === undefined || isServiceUser()) return SYSTEM_DATA_DIR;
  return hasServed(own) || !isWritable(SYSTEM_DATA_DIR) ? own : SYSTEM_DATA_DIR;
}

/**
 * Returns the folder for commands: that of `daemonDataDir`, except that users without a daemon of
 * their own get the service. A user's stopped daemon stays chosen, so that a command that was meant
 * for that daemon never changes the service's data.
 */
export function commandDataDir(env: Environment): string {
  const own = userDataDir(env);
  if (own === undefined || !hasServed(own))
    return existsSync(SYSTEM_DATA_DIR) ? SYSTEM_DATA_DIR : daemonDataDir(env);
  // Root may have named its own folder with --data-dir.
  const isCurrent = existsSync(join(own, SOCKET_NAME)) || !hasServed(SYSTEM_DATA_DIR);
  return isCurrent ? own : daemonDataDir(env);
}

/** Returns the folder that `--data-dir` or its variable names. */
export const namedDataDir = (env: Environment, flag: string | undefined): string | undefined =>
  (flag ?? env["TEMPLATECENTER_DATA_DIR"]) || undefined;
