/** Reads certificates as people save them: PEM in any marked encoding, or DER. */
import { X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { AppError, decodeText, type ErrorCode } from "../domain/core.ts";
import { readBytes } from "./text-file.ts";

const BLOCK =
  /-----BEGIN (?:X509 |TRUSTED )?CERTIFICATE-----[^]*?-----END (?:X509 |TRUSTED )?CERTIFICATE-----/g;
/** DER begins with a sequence that has its length in more than one byte. */
const isDer = (bytes: Uint8Array): boolean => bytes[0] === 0x30 && (bytes[1] ?? 0) > 0x80;

/**
 * Returns the file's text; a DER certificate is converted to PEM.
 * @throws AppError with `code`
 */
export function toPem(bytes: Uint8Array, subject: string, code: ErrorCode): string {
  if (!isDer(bytes)) return decodeText(bytes, subject, code);
  try {
    return new X509Certificate(bytes).toString();
  } catch (cause) {
    const text = `${subject} is neither PEM text nor a DER certificate: export the certificate`;
    throw new AppError(code, text, { cause });
  }
}

/**
 * Returns the certificates of a file as PEM, and drops the text around them.
 * @throws AppError with `code` if there is no certificate, or an invalid one
 */
export function parseCertificates(bytes: Uint8Array, subject: string, code: ErrorCode): string[] {
  const blocks = toPem(bytes, subject, code).match(BLOCK) ?? [];
  if (blocks.length === 0) throw new AppError(code, `${subject} holds no PEM certificate`);
  return blocks.map((block, index) => {
    try {
      return new X509Certificate(block).toString();
    } catch (cause) {
      throw new AppError(code, `${subject}: certificate ${index + 1} is not valid`, { cause });
    }
  });
}

/**
 * Reads the certificates of a configured file as PEM.
 * @param key names the setting in errors
 * @throws AppError config_invalid
 */
export async function readCertificates(key: string, path: string): Promise<string[]> {
  const code = "config_invalid";
  return parseCertificates(await readBytes(path, `${key}:`, code), `${key}: ${path}`, code);
}

/**
 * Returns a function that gives the file's present certificates, and none while it is missing or
 * invalid, which `doctor` reports. It is synchronous, because each start and command needs it.
 */
export function followCertificates(path: string): () => readonly string[] {
  let known = { stamp: "", certificates: [] as readonly string[] };
  return () => {
    try {
      const found = statSync(path, { throwIfNoEntry: false });
      if (found?.isFile() !== true) return [];
      const stamp = `${found.ino} ${found.ctimeMs} ${found.size}`;
      if (stamp !== known.stamp) {
        const bytes = readFileSync(path);
        known = { stamp, certificates: [] };
        known.certificates = parseCertificates(bytes, path, "config_invalid");
      }
      return known.certificates;
    } catch {
      return [];
    }
  };
}
