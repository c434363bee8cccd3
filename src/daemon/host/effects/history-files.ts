/** The files of the history, on the host's file system. */
import { appendFile, mkdir } from "node:fs/promises";
import { dirname } from "node:path";
import { isNoFile } from "../../../domain/core.ts";
import { realFolders } from "./folders.ts";

export const realHistoryFiles = {
  ...realFolders,
  async append(path: string, text: string): Promise<void> {
    const write = () => appendFile(path, text, { mode: 0o600 });
    await write().catch(async (error: unknown) => {
      if (!isNoFile(error)) throw error;
      // Not recursive: a data folder that is gone, such as an unmounted one, must not come back.
      await mkdir(dirname(path), { mode: 0o700 });
      await write();
    });
  },
};
