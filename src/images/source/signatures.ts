/**
 * Checks the cosign signatures of an image by public key. They are in the image's repository: under
 * the tag `sha256-HEX.sig` as signed payloads, and since cosign 3 as bundles that refer to the
 * image. Both name the digest of what they sign.
 */
import { verify, type KeyObject } from "node:crypto";
import { z } from "zod";
import { AppError, isAppError, type KeyRule } from "../../domain/index.ts";
import { readPublicKeys } from "../../system/public-keys.ts";
import { digestHex } from "../../formats/oci/digest.ts";
import { descriptorSchema, parseDocument, parseJson, type Descriptor } from "./manifest.ts";
import type { RegistrySession } from "./registry.ts";

type Documents = Pick<RegistrySession, "findManifest" | "findReferrers" | "readBlob">;

/** Something that was signed, and the digests that it is about. */
interface Claim {
  readonly signed: Uint8Array;
  readonly signature: Uint8Array;
  readonly about: readonly string[];
}

const ANNOTATION = "dev.cosignproject.cosign/signature";
const PAYLOAD_TYPE = "cosign container image signature";
const BUNDLE_TYPE = /^application\/vnd\.dev\.sigstore\.bundle[.+]/;
const SIGNATURE_TYPE = /^application\/vnd\.dev\.cosign\.artifact\.sig\./;
/**
 * Without the referrers API, cosign 3.0 lists a bundle with the type of its empty config. Only the
 * manifest then shows what the referrer is.
 */
const UNKNOWN_TYPE = /^(application\/vnd\.oci\.empty\.v1\+json)?$/;
/** Statements of other types, such as lists of packages, are signed by the same keys. */
const SIGN_PREDICATE = "https://sigstore.dev/cosign/sign/v1";
/** Signatures and referrers to read of each document; more would only slow a pull down. */
const MAX_SIGNATURES = 32;

const manifestSchema = z.object({ layers: z.array(descriptorSchema).max(10_000) });
const referrerSchema = descriptorSchema.extend({ artifactType: z.string().nullish() });
const indexSchema = z.object({ manifests: z.array(referrerSchema).max(10_000) });
const envelopeSchema = z.object({
  dsseEnvelope: z.object({
    payload: z.string(),
    payloadType: z.string(),
    signatures: z.array(z.object({ sig: z.string() })),
  }),
});
const statementSchema = z.object({
  predicateType: z.literal(SIGN_PREDICATE),
  subject: z.array(z.object({ digest: z.record(z.string(), z.string()) })),
});

/**
 * @param digests what was resolved: the digest that the reference names, down to the platform's
 * @param image reference for errors
 * @throws AppError image_unsigned, image_signature_invalid, config_invalid for an unreadable key
 */
export async function assertSigned(
  documents: Documents,
  { pattern, files }: KeyRule,
  digests: readonly string[],
  image: string,
): Promise<void> {
  const read = await Promise.all(files.map((file) => readPublicKeys("image_keys", file)));
  const keys = read.flat();
  const found: Claim[] = [];
  for (const digest of digests) {
    for await (const claim of claimsBeside(documents, digest)) {
      found.push(claim);
      if (claim.about.includes(digest) && isSignedBy(claim, keys)) return;
    }
  }
  const wanted = `image_keys demands one by ${files.join(" or ")} for ${pattern.text}`;
  const meta = { image, rule: "image_keys", digests };
  const [name = ""] = digests;
  const advice = `sign it with \`cosign sign --key KEY REPOSITORY@${name}\`, or use a signed image`;
  if (found.length === 0) {
    const text = `image ${image} has no signature, and ${wanted}: ${advice}`;
    throw new AppError("image_unsigned", text, { meta });
  }
  const other = found.find((claim) => isSignedBy(claim, keys));
  const why =
    other === undefined
      ? `none of its ${found.length} signatures is by that key`
      : `the signature beside it is about another image, ${other.about.join(", ") || "unnamed"}`;
  const text = `image ${image} is not signed as ${wanted}: ${why}; ${advice}`;
  throw new AppError("image_signature_invalid", text, { meta });
}

const isSignedBy = ({ signed, signature }: Claim, keys: readonly KeyObject[]): boolean =>
  keys.some((key) => {
    const hash = key.asymmetricKeyType === "ed25519" ? null : "sha256";
    return verify(hash, signed, key, signature);
  });

/** Reads all signatures that a repository has for a digest, the oldest form first. */
async function* claimsBeside(documents: Documents, digest: string): AsyncGenerator<Claim> {
  const tag = `sha256-${digestHex(digest)}`;
  const beside = await documents.findManifest(`${tag}.sig`);
  if (beside !== undefined) yield* readClaims(documents, beside);
  const referrers = (await documents.findReferrers(digest)) ?? (await documents.findManifest(tag));
  if (referrers === undefined) return;
  const index = readable(() =>
    parseDocument(indexSchema, parseJson(referrers, "referrers"), "referrers"),
  );
  const signatures = [BUNDLE_TYPE, SIGNATURE_TYPE, UNKNOWN_TYPE].flatMap((type) =>
    (index?.manifests ?? []).filter(({ artifactType }) => type.test(artifactType ?? "")),
  );
  for (const { digest: version } of signatures.slice(0, MAX_SIGNATURES)) {
    const manifest = await documents.findManifest(version);
    if (manifest !== undefined) yield* readClaims(documents, manifest);
  }
}

async function* readClaims(documents: Documents, manifest: Uint8Array): AsyncGenerator<Claim> {
  const parsed = readable(() =>
    parseDocument(manifestSchema, parseJson(manifest, "signature"), "signature"),
  );
  for (const layer of (parsed?.layers ?? []).slice(0, MAX_SIGNATURES)) {
    const signature = layer.annotations?.[ANNOTATION];
    const isBundle = BUNDLE_TYPE.test(layer.mediaType);
    if (signature === undefined && !isBundle) continue;
    const bytes = await readBlob(documents, layer);
    if (bytes === undefined) continue;
    if (isBundle) yield* bundleClaims(bytes);
    else yield payloadClaim(bytes, signature ?? "");
  }
}

/**
 * A signature whose payload is missing or damaged is ignored; errors of the registry end the pull.
 */
async function readBlob(documents: Documents, layer: Descriptor): Promise<Uint8Array | undefined> {
  try {
    return await documents.readBlob(layer);
  } catch (error) {
    const isBad = ["image_not_found", "image_refused", "image_digest_mismatch"] as const;
    if (isBad.some((code) => isAppError(error, code))) return undefined;
    throw error;
  }
}

function readable<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

/** Go reads names without regard to case, and cosign's specification writes one with a capital. */
function member(value: unknown, name: string): unknown {
  if (typeof value !== "object" || value === null) return undefined;
  return Object.entries(value).find(([key]) => key.toLowerCase() === name)?.[1];
}

function payloadClaim(signed: Uint8Array, signature: string): Claim {
  const critical = member(
    readable(() => parseJson(signed, "signature")),
    "critical",
  );
  const digest = member(member(critical, "image"), "docker-manifest-digest");
  const isImage = member(critical, "type") === PAYLOAD_TYPE && typeof digest === "string";
  return {
    signed,
    signature: Buffer.from(signature, "base64"),
    about: isImage ? [digest] : [],
  };
}

/** Reads a statement in an envelope of the DSSE protocol, whose signature also covers its type. */
function bundleClaims(bytes: Uint8Array): Claim[] {
  const envelope = readable(() => envelopeSchema.parse(parseJson(bytes, "bundle")).dsseEnvelope);
  if (envelope === undefined) return [];
  const { payloadType: type, signatures } = envelope;
  const payload = Buffer.from(envelope.payload, "base64");
  const statement = readable(() => statementSchema.parse(parseJson(payload, "statement")));
  if (statement === undefined) return [];
  const head = `DSSEv1 ${Buffer.byteLength(type)} ${type} ${payload.length} `;
  const signed = Buffer.concat([Buffer.from(head), payload]);
  const about = statement.subject.map(({ digest }) => `sha256:${digest["sha256"] ?? ""}`);
  return signatures.slice(0, MAX_SIGNATURES).map(({ sig }) => {
    return { signed, signature: Buffer.from(sig, "base64"), about };
  });
}
