/** Downloads a root filesystem, continues where an earlier download ended, and checks it. */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { open, rm, stat } from "node:fs/promises";
import { pipeline } from "node:stream/promises";
import {
  AppError,
  backoffMs,
  errorText,
  formatBytes,
  isAppError,
  type Clock,
} from "../../domain/index.ts";
import { writeFailure } from "../kit/output-file.ts";
import type { ArtifactName, CubeService } from "./service.ts";

export interface WantedFile extends ArtifactName {
  /** Lower-case hex SHA-256 of the whole file. */
  readonly sha256: string;
  readonly sizeBytes: number;
}

/** Limit of consecutive attempts that receive no byte. */
const MAX_FAILED_ATTEMPTS = 5;
const BACKOFF = { firstMs: 500, maxMs: 4_000 };
const MODE = 0o600;

const fileSize = async (path: string): Promise<number> =>
  (await stat(path).catch(() => undefined))?.size ?? 0;

const isZero = (bytes: Uint8Array): boolean =>
  bytes[0] === 0 && Buffer.compare(bytes.subarray(1), bytes.subarray(0, -1)) === 0;

export async function hashFile(path: string, signal: AbortSignal): Promise<string> {
  const sum = createHash("sha256");
  await pipeline(createReadStream(path, { highWaterMark: 1024 ** 2 }), sum, { signal });
  return sum.digest("hex");
}

export interface DownloadOptions {
  readonly clock: Clock;
  readonly signal: AbortSignal;
  /** Prints progress for the user. */
  readonly say: (text: string) => void;
}

/**
 * Leaves the whole file at `path`. After an error, what has arrived stays there for the next
 * attempt, unless it is wrong.
 * @throws AppError artifact_source_missing, artifact_corrupt, fetch_failed, disk_space_low
 */
export async function downloadRootfs(
  service: CubeService,
  wanted: WantedFile,
  path: string,
  options: DownloadOptions,
): Promise<void> {
  // A partial file from an earlier run may have the wrong content.
  const isContinued = (await fileSize(path)) > 0;
  try {
    await fetchWhole(service, wanted, path, options);
  } catch (error) {
    if (!isContinued || !isAppError(error, "artifact_corrupt")) throw error;
    await fetchWhole(service, wanted, path, options);
  }
}

async function fetchWhole(
  service: CubeService,
  wanted: WantedFile,
  path: string,
  options: DownloadOptions,
): Promise<void> {
  const { id, sha256: expected } = wanted;
  try {
    await fetchAll(service, wanted, path, options);
    const sha256 = await hashFile(path, options.signal);
    if (sha256 === expected) return;
    const what = `the root filesystem ${id} has the sha256 ${sha256}, and ${expected} was expected`;
    throw new AppError("artifact_corrupt", what);
  } catch (error) {
    if (isAppError(error, "artifact_corrupt")) await rm(path, { force: true });
    throw error;
  }
}

async function fetchAll(
  service: CubeService,
  wanted: WantedFile,
  path: string,
  { clock, signal, say }: DownloadOptions,
): Promise<void> {
  let failedAttempts = 0;
  for (;;) {
    const from = await fileSize(path);
    if (from === wanted.sizeBytes) return;
    const size = formatBytes(wanted.sizeBytes);
    if (failedAttempts === 0) say(`downloading ${size}${from > 0 ? ` from byte ${from} on` : ""}`);
    try {
      await fetchOnce(service, wanted, path, from > wanted.sizeBytes ? 0 : from, signal);
    } catch (error) {
      signal.throwIfAborted();
      if (isAppError(error)) throw error;
      const have = await fileSize(path);
      failedAttempts = have > from ? 1 : failedAttempts + 1;
      if (failedAttempts >= MAX_FAILED_ATTEMPTS) {
        throw new AppError(
          "fetch_failed",
          `the download of ${wanted.id} broke off at byte ${have} of ${wanted.sizeBytes}: ${errorText(error)}`,
          { meta: { hint: "run the same command again: it continues there" } },
        );
      }
      say(`the connection broke off at byte ${have}; trying again`);
      await clock.sleep(backoffMs(BACKOFF, failedAttempts), { signal });
    }
  }
}

/** @throws Error when the connection breaks; AppError when a retry cannot help */
async function fetchOnce(
  service: CubeService,
  wanted: WantedFile,
  path: string,
  from: number,
  signal: AbortSignal,
): Promise<void> {
  const { start, body } = await service.download(wanted, from, signal);
  if (start !== from && start !== 0) throw new Error(`the response begins at byte ${start}`);
  const file = await open(path, start === 0 ? "w" : "r+", MODE).catch((cause: unknown) => {
    throw new AppError("invalid_request", `${path} cannot be written`, { cause });
  });
  let at = start;
  try {
    for await (const bytes of body) {
      if (at + bytes.length > wanted.sizeBytes) {
        const what = `the root filesystem ${wanted.id} is larger than ${wanted.sizeBytes} bytes`;
        throw new AppError("artifact_corrupt", what);
      }
      // Blocks of zeros become holes.
      if (!isZero(bytes)) {
        for (let done = 0; done < bytes.length;) {
          done += (await file.write(bytes, done, bytes.length - done, at + done)).bytesWritten;
        }
      }
      at += bytes.length;
    }
    if (at < wanted.sizeBytes) throw new Error("the connection was closed");
  } catch (error) {
    throw writeFailure(path, error);
  } finally {
    await file.truncate(at);
    await file.close();
  }
}
