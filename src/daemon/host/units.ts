/** Installs and removes the files that make the package a systemd service. */
import { constants } from "node:fs";
import { copyFile, rm, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { AppError } from "../../domain/index.ts";
import { makeFolders, syncFolder } from "../../system/durable.ts";

const SHIPPED = fileURLToPath(new URL("../../../systemd", import.meta.url));

interface Folders {
  readonly prefix: string;
  readonly configDir: string;
}

/** Paths of the installed files, by their names in the package. */
const installedPaths = ({ prefix }: Folders): Readonly<Record<string, string>> => ({
  "templatecenter.service": join(prefix, "lib/systemd/system/templatecenter.service"),
  "templatecenter.sysusers.conf": join(prefix, "lib/sysusers.d/templatecenter.conf"),
  "templatecenter.tmpfiles.conf": join(prefix, "lib/tmpfiles.d/templatecenter.conf"),
});

export interface InstalledUnits {
  /** Files written. */
  readonly written: readonly string[];
  /** Existing files of the administrator, left unchanged. */
  readonly kept: readonly string[];
  /** Commands to run next, as root. */
  readonly next: readonly string[];
}

/**
 * Copies the unit, sysusers and tmpfiles files below `<prefix>/lib`, replacing those of an earlier
 * version. Copies the commented example configuration to `configDir` unless one exists.
 * @throws AppError config_invalid when a folder or file cannot be written
 */
export async function installUnits(options: Folders): Promise<InstalledUnits> {
  const written: string[] = [];
  for (const [name, path] of Object.entries(installedPaths(options))) {
    await copy(name, path, 0);
    written.push(path);
  }
  const config = join(options.configDir, "config.toml");
  const isNew = await copy("config.toml", config, constants.COPYFILE_EXCL);
  return {
    written: isNew ? [...written, config] : written,
    kept: isNew ? [] : [config],
    next: [
      "systemd-sysusers",
      "systemd-tmpfiles --create",
      "templatecenter guest install",
      "systemctl daemon-reload",
      "systemctl enable --now templatecenter",
    ],
  };
}

export interface RemovedUnits {
  readonly removed: readonly string[];
  /** The administrator's files, which stay. */
  readonly kept: readonly string[];
  readonly next: readonly string[];
}

/**
 * Removes the unit, sysusers and tmpfiles files. Configuration and data stay.
 * @throws AppError config_invalid when a file cannot be removed
 */
export async function removeUnits(options: Folders): Promise<RemovedUnits> {
  const exists = async (path: string): Promise<boolean> =>
    (await stat(path).catch(() => undefined)) !== undefined;
  const removed: string[] = [];
  for (const path of Object.values(installedPaths(options))) {
    if (!(await exists(path))) continue;
    await rm(path)
      .then(() => syncFolder(dirname(path)))
      .catch((cause: unknown) => {
        throw new AppError("config_invalid", `${path} cannot be removed`, { cause });
      });
    removed.push(path);
  }
  const config = join(options.configDir, "config.toml");
  return {
    removed,
    kept: (await exists(config)) ? [config] : [],
    next: [
      "systemctl stop templatecenter",
      "rm -f /etc/systemd/system/multi-user.target.wants/templatecenter.service",
      "systemctl daemon-reload",
    ],
  };
}

/** Returns false when the file exists and may not be replaced. */
async function copy(name: string, path: string, mode: number): Promise<boolean> {
  try {
    await makeFolders(dirname(path));
    await copyFile(join(SHIPPED, name), path, mode);
    await Promise.all([path, dirname(path)].map(syncFolder));
    return true;
  } catch (cause) {
    if (cause instanceof Error && "code" in cause && cause.code === "EEXIST") return false;
    throw new AppError("config_invalid", `${path} cannot be written`, { cause });
  }
}
