/** Adds trusted certificates to Java's key stores: JKS, and PKCS #12 without a password. */
import { createHash } from "node:crypto";

const JKS = { start: Buffer.from("feedfeed00000002", "hex"), countAt: 8, digestBytes: 20 };
const JKS_TRUSTED_CERTIFICATE = 2;
/** Every distribution's store has this password, which only protects its checksum. */
const JKS_DIGEST_PREFIX = Buffer.concat([
  Buffer.from("changeit", "utf16le").swap16(),
  Buffer.from("Mighty Aphrodite"),
]);

const TAG = { octets: 0x04, oid: 0x06, bmpString: 0x1e, sequence: 0x30, set: 0x31, zero: 0xa0 };
/** The content of each object identifier, in hexadecimal. */
const OID = {
  data: "2a864886f70d010701",
  certificateBag: "2a864886f70d010c0a0103",
  x509: "2a864886f70d01091601",
  friendlyName: "2a864886f70d010914",
  /** Java trusts only certificates with this attribute. */
  trustedKeyUsage: "6086480186f966adca7b0101",
  anyUsage: "551d2500",
};

function toBytes(value: number, width: number): Buffer {
  const bytes = Buffer.alloc(width);
  bytes.writeUIntBE(value, 0, width);
  return bytes;
}

/** An entry replaces an earlier one of its name. */
const toAlias = (certificate: Buffer): string =>
  `templatecenter-${createHash("sha256").update(certificate).digest("hex").slice(0, 16)}`;

const digestJks = (body: Buffer): Buffer =>
  createHash("sha1").update(JKS_DIGEST_PREFIX).update(body).digest();

function formatJks(count: number, entries: Buffer, added: readonly Buffer[]): Buffer {
  const text = (value: string) => [toBytes(value.length, 2), Buffer.from(value)];
  const body = Buffer.concat([
    ...[JKS.start, toBytes(count + added.length, 4), entries],
    ...added.flatMap((certificate) => [
      ...[toBytes(JKS_TRUSTED_CERTIFICATE, 4), ...text(toAlias(certificate))],
      // The time of the entry's creation.
      Buffer.alloc(8),
      ...[...text("X.509"), toBytes(certificate.length, 4), certificate],
    ]),
  ]);
  return Buffer.concat([body, digestJks(body)]);
}

function extendJks(store: Buffer, certificate: Buffer): Buffer | undefined {
  const body = store.subarray(0, -JKS.digestBytes);
  const entriesAt = JKS.countAt + 4;
  if (body.length < entriesAt || !digestJks(body).equals(store.subarray(body.length)))
    return undefined;
  const count = body.readUInt32BE(JKS.countAt);
  return count < body.length
    ? formatJks(count, body.subarray(entriesAt), [certificate])
    : undefined;
}

/** Encodes one element in DER. */
function wrap(tag: number, ...parts: Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  if (content.length < 0x80) return Buffer.concat([Buffer.of(tag, content.length), content]);
  const width = Math.ceil(content.length.toString(16).length / 2);
  return Buffer.concat([Buffer.of(tag, 0x80 | width), toBytes(content.length, width), content]);
}

/** Undefined unless the bytes are exactly one element with that tag, which begins with `prefix`. */
function unwrap(bytes: Buffer | undefined, tag: number, prefix: Buffer = Buffer.alloc(0)) {
  const [found, first = 0] = bytes ?? [];
  const width = first < 0x80 ? 0 : first - 0x80;
  if (bytes === undefined || found !== tag || width > 4 || bytes.length < 2 + width)
    return undefined;
  const content = bytes.subarray(2 + width);
  const isWhole = content.length === (width === 0 ? first : bytes.readUIntBE(2, width));
  const hasPrefix = content.subarray(0, prefix.length).equals(prefix);
  return isWhole && hasPrefix ? content.subarray(prefix.length) : undefined;
}

const oid = (name: keyof typeof OID): Buffer => wrap(TAG.oid, Buffer.from(OID[name], "hex"));
const wrapTyped = (type: keyof typeof OID, content: Buffer): Buffer =>
  wrap(TAG.sequence, oid(type), wrap(TAG.zero, wrap(TAG.octets, content)));

/** RFC 7292. A store with a password has a third element, its MAC, and is not recognized. */
function extendPkcs12(store: Buffer, certificate: Buffer): Buffer | undefined {
  const version = Buffer.of(2, 1, 3);
  const data = unwrap(unwrap(store, TAG.sequence, version), TAG.sequence, oid("data"));
  const safes = unwrap(unwrap(unwrap(data, TAG.zero), TAG.octets), TAG.sequence);
  if (safes === undefined) return undefined;
  const attribute = (name: keyof typeof OID, value: Buffer) =>
    wrap(TAG.sequence, oid(name), wrap(TAG.set, value));
  const alias = wrap(TAG.bmpString, Buffer.from(toAlias(certificate), "utf16le").swap16());
  const bag = wrap(
    TAG.sequence,
    oid("certificateBag"),
    wrap(TAG.zero, wrapTyped("x509", certificate)),
    wrap(TAG.set, attribute("trustedKeyUsage", oid("anyUsage")), attribute("friendlyName", alias)),
  );
  const added = wrapTyped("data", wrap(TAG.sequence, bag));
  return wrap(TAG.sequence, version, wrapTyped("data", wrap(TAG.sequence, safes, added)));
}

/** @returns each certificate once, in DER */
const readPem = (pem: string): Buffer[] =>
  [...new Set(pem.match(/(?<=-----BEGIN CERTIFICATE-----)[^-]+/g))].map((text) =>
    Buffer.from(text, "base64"),
  );

/** Makes a store in the format JKS, which every version of Java reads. */
export const createKeyStore = (pem: string): Buffer => formatJks(0, Buffer.alloc(0), readPem(pem));

/**
 * @returns the same buffer if it has the certificate; undefined for a store that is damaged, or
 *   has another format or a password of its own
 */
export function extendKeyStore(store: Buffer, pem: string): Buffer | undefined {
  const [certificate] = readPem(pem);
  if (certificate === undefined || store.includes(certificate)) return store;
  const isJks = store.subarray(0, JKS.start.length).equals(JKS.start);
  return (isJks ? extendJks : extendPkcs12)(store, certificate);
}
