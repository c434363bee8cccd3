/** Creates certificate authorities, and the certificates of intercepted hosts. */
import "reflect-metadata";
import { KeyObject, randomUUID, webcrypto } from "node:crypto";
import { createSecureContext, type SecureContext } from "node:tls";
import * as x509 from "@peculiar/x509";
import { LRUCache } from "lru-cache";
import { type Authority, KeyedLock } from "../../domain/index.ts";

const ALGORITHM = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
const DAY_MS = 86_400_000;
/** Certificates hold this long before and after now, for guests whose clocks are wrong. */
const VALID_MS = 30 * DAY_MS;
/** A paused sandbox keeps trusting its authority, which therefore is never renewed. */
const AUTHORITY_MS = 30 * 365 * DAY_MS;
const MAX_CACHED = 2_048;

/**
 * RSA, because busybox's client takes no other key. That is slow to generate, so hosts share it.
 */
const HOST_ALGORITHM = {
  name: "RSASSA-PKCS1-v1_5",
  modulusLength: 2_048,
  publicExponent: Uint8Array.of(1, 0, 1),
  hash: "SHA-256",
};
let hostKeys: Promise<webcrypto.CryptoKeyPair> | undefined;

const generateKeys = (algorithm: typeof ALGORITHM | typeof HOST_ALGORITHM) =>
  webcrypto.subtle.generateKey(algorithm, true, ["sign", "verify"]);
const describeValidity = (now: number, ms: number) => ({
  notBefore: new Date(now - VALID_MS),
  notAfter: new Date(now + ms),
  signingAlgorithm: ALGORITHM,
});

export async function createAuthority(
  project: string | undefined,
  now: number,
): Promise<Authority> {
  const keys = await generateKeys(ALGORITHM);
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    ...describeValidity(now, AUTHORITY_MS),
    name: [
      { O: [project ?? "operator"] },
      { CN: [`templatecenter CA ${randomUUID().slice(0, 8)}`] },
    ],
    keys,
    // The strict checks of Python 3.13 need the key's usage and identifier.
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(
        x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign,
        true,
      ),
      await x509.SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  });
  const privateKey = Buffer.from(
    await webcrypto.subtle.exportKey("pkcs8", keys.privateKey),
  ).toString("base64");
  return { certificate: certificate.toString("pem"), privateKey };
}

export async function issueCertificate(
  authority: Authority,
  host: string,
  now: number,
): Promise<{ cert: string; key: string }> {
  const issuer = new x509.X509Certificate(authority.certificate);
  const { publicKey, privateKey } = await (hostKeys ??= generateKeys(HOST_ALGORITHM));
  const certificate = await x509.X509CertificateGenerator.create({
    ...describeValidity(now, VALID_MS),
    subject: [{ CN: [host.slice(-64)] }],
    issuer: issuer.subjectName,
    publicKey,
    signingKey: await webcrypto.subtle.importKey(
      "pkcs8",
      Buffer.from(authority.privateKey, "base64"),
      ALGORITHM,
      false,
      ["sign"],
    ),
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(
        x509.KeyUsageFlags.digitalSignature | x509.KeyUsageFlags.keyEncipherment,
        true,
      ),
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth]),
      new x509.SubjectAlternativeNameExtension([{ type: "dns", value: host }]),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(issuer.publicKey),
    ],
  });
  return {
    cert: certificate.toString("pem"),
    key: KeyObject.from(privateKey).export({ type: "pkcs8", format: "pem" }),
  };
}

/**
 * busybox's client offers no signature algorithms, which means SHA-1. That is harmless on the way
 * from a guest to its own host. Connections to servers keep the defaults.
 */
function createGuestContext(pair: { cert: string; key: string }): SecureContext {
  try {
    return createSecureContext({
      ...pair,
      ciphers: "ECDHE+AESGCM:ECDHE+CHACHA20:ECDHE+AES:@SECLEVEL=0",
      sigalgs: "RSA-PSS+SHA256:RSA+SHA256:RSA+SHA1",
    });
  } catch {
    // The host's OpenSSL forbids SHA-1.
    return createSecureContext(pair);
  }
}

/** Keeps each certificate until the end of its day, so that none expires in the cache. */
export class HostCertificates {
  readonly #contexts = new LRUCache<string, SecureContext>({ max: MAX_CACHED });
  readonly #turns = new KeyedLock();

  async get(
    guestId: string,
    authority: Authority,
    host: string,
    now: number,
  ): Promise<SecureContext> {
    const key = `${Math.floor(now / DAY_MS)} ${host} ${authority.certificate}`;
    // One at a time, so that a guest with many names does not delay the others.
    const context =
      this.#contexts.get(key) ??
      (await this.#turns.run(
        guestId,
        async () =>
          this.#contexts.get(key) ??
          createGuestContext(await issueCertificate(authority, host, now)),
      ));
    this.#contexts.set(key, context);
    return context;
  }
}
