import { chmod, stat } from "node:fs/promises";
import { join } from "node:path";
import { AppError } from "../../domain/core.ts";
import type { Log } from "../../domain/index.ts";
import { makeFolders } from "../../system/durable.ts";
import { userDataDir } from "../../system/data-folder.ts";

export const cannotCreate = (dataDir: string, path: string, cause: unknown): AppError =>
  new AppError("config_invalid", `data_dir = ${dataDir}: ${path} cannot be created`, {
    cause,
    meta: { hint: "make the folder writable for this user, or name another with --data-dir" },
  });

/** @throws AppError config_invalid */
export async function createDataFolder(dataDir: string, env: NodeJS.ProcessEnv): Promise<void> {
  // The folder's group may use the socket, and some hosts give all their users one group.
  const mode = dataDir === userDataDir(env) ? 0o700 : 0o750;
  await makeFolders(dataDir, mode).catch((cause: unknown) => {
    throw cannotCreate(dataDir, "the folder", cause);
  });
}

/**
 * Takes all rights to these entries from other users and the group. A closed folder also protects
 * the files that a restore or a copy has left in it with wider modes.
 */
export async function makePrivate(dataDir: string, names: readonly string[], log: Log) {
  for (const path of names.map((name) => join(dataDir, name))) {
    const { mode = 0 } = (await stat(path).catch(() => undefined)) ?? {};
    if ((mode & 0o077) === 0) continue;
    await chmod(path, mode & 0o700).catch((err: unknown) =>
      log.warn("other users may read a part of the data folder: give it to the daemon's user", {
        path,
        err,
      }),
    );
  }
}
