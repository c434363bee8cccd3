/** Reads `cluster_secret_file`. No error and no log line has any part of the file's content. */
import { stat } from "node:fs/promises";
import { AppError, decodeText, errorText, visibleText, type Log } from "../../domain/index.ts";
import { readBytes } from "../../system/text-file.ts";

const KEY = "cluster_secret_file:";
const MIN_CHARACTERS = 32;
const MAX_BYTES = 64 * 1024;

const invalid = (path: string, problem: string): AppError =>
  new AppError(
    "config_invalid",
    `${KEY} ${path} ${problem}; \`openssl rand -hex 32\` prints a suitable secret`,
  );

/** Gives the same text for every way in which editors, shells and templates save it. */
function parseSecret(bytes: Uint8Array, path: string): string {
  let text: string;
  try {
    text = decodeText(bytes, path);
  } catch {
    // This error also says how to make a secret.
    throw invalid(path, "is no text in UTF-8, or in UTF-16 with a byte-order mark");
  }
  const lines = text.split(/[\r\n]/).map(visibleText);
  const secret = lines.filter(Boolean).join("\n").normalize("NFC");
  if (Array.from(secret).length >= MIN_CHARACTERS) return secret;
  throw invalid(path, secret === "" ? "is blank" : `has fewer than ${MIN_CHARACTERS} characters`);
}

/** @throws AppError config_invalid */
export async function readClusterSecret(path: string): Promise<string> {
  const found = await stat(path).catch(() => undefined);
  // A pipe can be read only once, and a device may never end.
  if (found !== undefined && !found.isFile() && !found.isDirectory()) {
    throw invalid(path, "is not a regular file");
  }
  if ((found?.size ?? 0) > MAX_BYTES) throw invalid(path, "is larger than 64 KiB");
  return parseSecret(await readBytes(path, KEY, "config_invalid"), path);
}

/**
 * Reads the file at each call, and logs changes. The former secret is not used while the file is
 * bad, because removing the file must withdraw it.
 */
export function followClusterSecret(path: string, log: Log): () => Promise<string> {
  let last: { secret?: string; problem?: string } | undefined;
  let reading: Promise<string> | undefined;
  const read = async (): Promise<string> => {
    try {
      const secret = await readClusterSecret(path);
      if (last !== undefined && last.secret !== secret) {
        log.info("the cluster secret has changed", { file: path });
      }
      last = { secret };
      return secret;
    } catch (error) {
      const problem = errorText(error);
      if (last?.problem !== problem)
        log.warn("the cluster secret cannot be used", { reason: problem });
      last = { problem };
      throw error;
    }
  };
  // Concurrent callers share one read, so that strangers' connections cannot occupy the disk.
  return () => (reading ??= read().finally(() => (reading = undefined)));
}
