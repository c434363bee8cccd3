/** Parses the CubeEgress root CA: the PEM certificates of `ca_file`. */
import { createHash, X509Certificate } from "node:crypto";
import { AppError } from "../../domain/core.ts";

const BLOCK = /-----BEGIN ([A-Z0-9 ]+)-----[^]*?-----END \1-----/g;

export interface CaCertificate {
  /** DER bytes. */
  readonly der: Buffer;
  /** PEM block as it is written to files, with a final newline. */
  readonly pem: string;
}

/**
 * @param pem CERTIFICATE blocks; surrounding text is dropped, other blocks are refused
 * @throws AppError ca_invalid
 */
export function parseCas(pem: Uint8Array): CaCertificate[] {
  const blocks = [...Buffer.from(pem).toString("latin1").matchAll(BLOCK)];
  if (blocks.length === 0 || blocks.some(([, kind]) => kind !== "CERTIFICATE")) {
    throw new AppError(
      "ca_invalid",
      "the CubeEgress root CA (ca_file) must have PEM certificates, and no key or other block",
      { meta: { blocks: blocks.length } },
    );
  }
  try {
    return blocks.map(([block]) => ({
      der: new X509Certificate(block).raw,
      pem: `${block.replace(/\r/g, "")}\n`,
    }));
  } catch (cause) {
    throw new AppError("ca_invalid", "the CubeEgress root CA is not a valid certificate", {
      cause,
    });
  }
}

/**
 * Hex SHA-256 of the certificates' DER encodings.
 * @throws AppError ca_invalid
 */
export const caFingerprint = (pem: Uint8Array): string =>
  createHash("sha256")
    .update(Buffer.concat(parseCas(pem).map(({ der }) => der)))
    .digest("hex");

/** Reports whether a bundle contains the certificate, however its PEM text is wrapped. */
export function bundleContains(bundle: Uint8Array, der: Buffer): boolean {
  const text = Buffer.from(bundle.buffer, bundle.byteOffset, bundle.length).toString("latin1");
  for (const [block] of text.matchAll(
    /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g,
  )) {
    const body = block.replace(/-----[A-Z ]+-----/g, "").replace(/[^A-Za-z0-9+/=]/g, "");
    if (der.equals(Buffer.from(body, "base64"))) return true;
  }
  return false;
}
