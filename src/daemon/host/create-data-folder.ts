import { AppError } from "../../domain/core.ts";
import { makeFolders } from "../../storage/durable.ts";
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
