/**
 * Identifies the host and folder where this node runs, to distinguish a moved or copied data folder
 * from the original.
 */
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import type { IdentityInput } from "../../../gossip/index.ts";
import { findLockingProcess } from "../../../storage/index.ts";

type Home = Pick<IdentityInput, "hostMark" | "machine" | "folder" | "findDaemon">;

const sha256 = (text: string): string => createHash("sha256").update(text).digest("hex");

export async function readHome(dataDir: string): Promise<Home> {
  const id = (await readFile("/etc/machine-id", "utf8").catch(() => "")).trim();
  const folder = resolve(dataDir);
  return {
    hostMark: sha256(`${id}\0${folder}`),
    machine: id === "" ? "" : sha256(id),
    folder,
    async findDaemon(other) {
      const locker = await findLockingProcess(join(other, "catalog"));
      // The same folder may be visible at both paths.
      return locker === undefined || locker.pid === process.pid
        ? undefined
        : `process ${locker.pid}`;
    },
  };
}
