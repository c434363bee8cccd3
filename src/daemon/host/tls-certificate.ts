/** The certificate of the HTTP listener, reloaded when its files change. */
import { createPrivateKey, X509Certificate, type KeyObject } from "node:crypto";
import { stat } from "node:fs/promises";
import { AppError, decodeText, type Clock, type Log } from "../../domain/index.ts";
import { readCertificates } from "../../system/certificates.ts";
import { readBytes } from "../../system/text-file.ts";

export interface Certificate {
  /** PEM, the server's own certificate first. */
  readonly cert: string;
  readonly key: string;
  readonly expiresAt: number;
}

export interface CertificateFiles {
  readonly tls_cert_file: string;
  readonly tls_key_file: string;
}

const POLL_MS = 5_000;

const CODE = "config_invalid";

async function readKey(path: string): Promise<KeyObject> {
  const bytes = await readBytes(path, "tls_key_file:", CODE);
  try {
    if (bytes[0] !== 0x30) return createPrivateKey(decodeText(bytes, path));
    return createPrivateKey({ key: bytes, format: "der", type: "pkcs8" });
  } catch (cause) {
    const isLocked = bytes.includes("ENCRYPTED");
    const text = isLocked ? "has a passphrase; store it without one" : "is not a private key";
    throw new AppError(CODE, `tls_key_file: ${path} ${text}`, { cause });
  }
}

/**
 * @returns undefined when none is configured
 * @throws AppError config_invalid
 */
export async function readCertificate(files: CertificateFiles): Promise<Certificate | undefined> {
  const { tls_cert_file: certFile, tls_key_file: keyFile } = files;
  if (certFile === "" && keyFile === "") return undefined;
  if (certFile === "" || keyFile === "") {
    throw new AppError(CODE, "tls_cert_file and tls_key_file must be set together");
  }
  const chain = await readCertificates("tls_cert_file", certFile);
  const own = new X509Certificate(chain[0] ?? "");
  const key = await readKey(keyFile);
  if (!own.checkPrivateKey(key)) {
    const text = `tls_key_file: ${keyFile} does not belong to the certificate ${certFile}`;
    throw new AppError(CODE, text);
  }
  return {
    cert: chain.join(""),
    key: key.export({ type: "pkcs8", format: "pem" }),
    expiresAt: Date.parse(own.validTo),
  };
}

/** Changes when one of the files was written or replaced, also through a link. */
async function readFileStamps(files: CertificateFiles): Promise<string> {
  const both = [files.tls_cert_file, files.tls_key_file].map((path) =>
    stat(path).then(
      ({ ino, mtimeMs, size }) => [ino, mtimeMs, size].join(),
      () => "missing",
    ),
  );
  return (await Promise.all(both)).join();
}

/**
 * Calls `onNew` whenever the files hold another valid certificate. An invalid one is logged, and
 * the last valid one stays in use.
 * @returns a function that ends the watch
 */
export function watchCertificate(
  files: CertificateFiles,
  { clock, log }: { clock: Clock; log: Log },
  onNew: (certificate: Certificate) => void,
): () => void {
  let isOpen = true;
  let last: string | undefined;
  const poll = async (): Promise<void> => {
    const state = await readFileStamps(files);
    // The two files are replaced one after the other, so a mismatched pair may match soon.
    if (last !== undefined && state !== last) {
      try {
        const found = await readCertificate(files);
        if (found !== undefined) {
          onNew(found);
          log.info("uses a new certificate", {
            expires_at: new Date(found.expiresAt).toISOString(),
          });
        }
      } catch (error) {
        log.warn("the new certificate cannot be used; the previous one stays in use", {
          err: error,
        });
      }
    }
    last = state;
    if (isOpen) clock.after(POLL_MS, () => void poll());
  };
  void poll();
  return () => void (isOpen = false);
}
