/**
 * Reads records and the status of files. The kernel nearly always has them in memory, and each step
 * through libuv's pool then costs several times the read itself. So a worker reads them itself. The
 * main thread must not wait for a disk, and uses the pool.
 */
import { readFileSync, statSync, type BigIntStats } from "node:fs";
import { readFile, stat } from "node:fs/promises";
import { isMainThread } from "node:worker_threads";

const MAY_BLOCK = !isMainThread;

export const readSmallFile = async (path: string, mayBlock = MAY_BLOCK): Promise<string> =>
  mayBlock ? readFileSync(path, "utf8") : readFile(path, "utf8");

export const readStatus = async (path: string, mayBlock = MAY_BLOCK): Promise<BigIntStats> =>
  mayBlock ? statSync(path, { bigint: true }) : stat(path, { bigint: true });
