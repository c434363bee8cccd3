/** Gives the data folder an id, by which clients tell a new folder from a restarted daemon. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { isNoFile } from "../../domain/index.ts";
import { replaceFile } from "../../system/durable.ts";
import { DATA_ID_FILE } from "../../system/data-folder.ts";
import type { DaemonDeps } from "./deps.ts";

const UUID_LENGTH = 36;

/** Undefined if the disk refuses: an id that does not last would end the clients at a restart. */
export async function openDataId({ config, random, log }: DaemonDeps): Promise<string | undefined> {
  const path = join(config.data_dir, DATA_ID_FILE);
  const create = async (error: unknown) => {
    if (!isNoFile(error)) throw error;
    const text = `${random.uuid()}\n`;
    await replaceFile(path, text, { mode: 0o640, flush: "file-and-folder" });
    return text;
  };
  try {
    return (await readFile(path, "utf8").catch(create)).slice(0, UUID_LENGTH);
  } catch (err) {
    log.warn("the data folder has no id", { err });
    return undefined;
  }
}
