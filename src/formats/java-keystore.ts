/** Adds trusted certificates to Java's key stores: JKS, and PKCS #12 without a password. */
import { createHash } from "node:crypto";
import {
  BmpString,
  Constructed,
  Integer,
  ObjectIdentifier,
  OctetString,
  Sequence,
  Set as SetOf,
  fromDER,
  type AsnType,
} from "asn1js";

const JKS = { start: Buffer.from("feedfeed00000002", "hex"), countAt: 8, digestBytes: 20 };
const JKS_TRUSTED_CERTIFICATE = 2;
/** Every distribution's store has this password, which only protects its checksum. */
const JKS_DIGEST_PREFIX = Buffer.concat([
  Buffer.from("changeit", "utf16le").swap16(),
  Buffer.from("Mighty Aphrodite"),
]);

const OID = {
  data: "1.2.840.113549.1.7.1",
  certificateBag: "1.2.840.113549.1.12.10.1.3",
  x509: "1.2.840.113549.1.9.22.1",
  friendlyName: "1.2.840.113549.1.9.20",
  /** Java trusts only certificates with this attribute. */
  trustedKeyUsage: "2.16.840.1.113894.746875.1.1",
  anyUsage: "2.5.29.37.0",
};
const PKCS12_VERSION = 3;
/** The tag `[0]`. */
const EXPLICIT_ZERO = { tagClass: 3, tagNumber: 0 };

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

const sequence = (...value: AsnType[]) => new Sequence({ value });
const set = (...value: AsnType[]) => new SetOf({ value });
const explicit = (...value: AsnType[]) => new Constructed({ idBlock: EXPLICIT_ZERO, value });
const oid = (name: keyof typeof OID) => new ObjectIdentifier({ value: OID[name] });
const wrapTyped = (type: keyof typeof OID, valueHex: ArrayBuffer | Uint8Array) =>
  sequence(oid(type), explicit(new OctetString({ valueHex })));

/** RFC 7292. A store with a password has a third element, its MAC. */
const formatPkcs12 = (safes: ArrayBuffer | Uint8Array): Buffer =>
  Buffer.from(sequence(new Integer({ value: PKCS12_VERSION }), wrapTyped("data", safes)).toBER());

const listParts = (element: AsnType | undefined): AsnType[] =>
  element instanceof Constructed ? element.valueBlock.value : [];

/** Undefined unless the store is exactly what `formatPkcs12` makes of its safes. */
function readSafes(store: Buffer): AsnType[] | undefined {
  const [, data] = listParts(fromDER(store).result);
  const [octets] = listParts(listParts(data)[1]);
  if (!(octets instanceof OctetString)) return undefined;
  const content = octets.valueBlock.valueHexView;
  if (!formatPkcs12(content).equals(store)) return undefined;
  const { offset, result } = fromDER(content);
  return offset >= 0 && result instanceof Sequence ? listParts(result) : undefined;
}

function extendPkcs12(store: Buffer, certificate: Buffer): Buffer | undefined {
  const safes = readSafes(store);
  if (safes === undefined) return undefined;
  const bag = sequence(
    oid("certificateBag"),
    explicit(wrapTyped("x509", certificate)),
    set(
      sequence(oid("trustedKeyUsage"), set(oid("anyUsage"))),
      sequence(oid("friendlyName"), set(new BmpString({ value: toAlias(certificate) }))),
    ),
  );
  return formatPkcs12(sequence(...safes, wrapTyped("data", sequence(bag).toBER())).toBER());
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
