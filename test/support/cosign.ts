/** Signs images as cosign does, with keys of every kind that it writes. */
import { generateKeyPairSync, sign, type KeyObject } from "node:crypto";
import { sha256Digest } from "./oci-image.ts";

export interface KeyPair {
  /** PEM, as in `cosign.pub`. */
  readonly publicKey: string;
  readonly privateKey: KeyObject;
}

export type KeyKind = "ECDSA P-256" | "RSA" | "Ed25519";

export function makeKeys(kind: KeyKind = "ECDSA P-256"): KeyPair {
  const { publicKey, privateKey } =
    kind === "RSA"
      ? generateKeyPairSync("rsa", { modulusLength: 2_048 })
      : kind === "Ed25519"
        ? generateKeyPairSync("ed25519")
        : generateKeyPairSync("ec", { namedCurve: "prime256v1" });
  return { publicKey: publicKey.export({ type: "spki", format: "pem" }), privateKey };
}

const signed = (bytes: Uint8Array, { privateKey }: KeyPair): string =>
  sign(privateKey.asymmetricKeyType === "ed25519" ? null : "sha256", bytes, privateKey).toString(
    "base64",
  );

export interface SignatureDocuments {
  readonly manifest: Buffer;
  readonly blobs: readonly Buffer[];
}

const MANIFEST = "application/vnd.oci.image.manifest.v1+json";
const BUNDLE = "application/vnd.dev.sigstore.bundle.v0.3+json";
const descriptor = (mediaType: string, bytes: Buffer) => ({
  mediaType,
  digest: sha256Digest(bytes),
  size: bytes.length,
});

/** The manifest that cosign stores under `sha256-HEX.sig`, with a signature by each key. */
export function signatureImage(digest: string, keys: readonly KeyPair[]): SignatureDocuments {
  const payload = Buffer.from(
    JSON.stringify({
      critical: {
        identity: { "docker-reference": "registry.example.com/app" },
        image: { "docker-manifest-digest": digest },
        type: "cosign container image signature",
      },
      optional: null,
    }),
  );
  const config = Buffer.from(
    JSON.stringify({ architecture: "", os: "", config: {}, rootfs: { type: "layers" } }),
  );
  const layers = keys.map((key) => ({
    ...descriptor("application/vnd.dev.cosign.simplesigning.v1+json", payload),
    annotations: { "dev.cosignproject.cosign/signature": signed(payload, key) },
  }));
  const manifest = {
    schemaVersion: 2,
    mediaType: MANIFEST,
    config: descriptor("application/vnd.oci.image.config.v1+json", config),
    layers,
  };
  return { manifest: Buffer.from(JSON.stringify(manifest)), blobs: [config, payload] };
}

/** The manifest of a bundle that refers to the image, as cosign 3 stores it. */
export function signatureBundle(
  digest: string,
  key: KeyPair,
  predicateType = "https://sigstore.dev/cosign/sign/v1",
): SignatureDocuments {
  const type = "application/vnd.in-toto+json";
  const payload = Buffer.from(
    JSON.stringify({
      _type: "https://in-toto.io/Statement/v1",
      subject: [{ digest: { sha256: digest.slice(7) } }],
      predicateType,
      predicate: {},
    }),
  );
  const covered = Buffer.concat([
    Buffer.from(`DSSEv1 ${type.length} ${type} ${payload.length} `),
    payload,
  ]);
  const bundle = Buffer.from(
    JSON.stringify({
      mediaType: BUNDLE,
      verificationMaterial: { publicKey: { hint: "" } },
      dsseEnvelope: {
        payload: payload.toString("base64"),
        payloadType: type,
        signatures: [{ sig: signed(covered, key) }],
      },
    }),
  );
  const empty = Buffer.from("{}");
  const manifest = {
    schemaVersion: 2,
    mediaType: MANIFEST,
    artifactType: BUNDLE,
    config: descriptor("application/vnd.oci.empty.v1+json", empty),
    layers: [descriptor(BUNDLE, bundle)],
    subject: { mediaType: MANIFEST, digest, size: 1 },
  };
  return { manifest: Buffer.from(JSON.stringify(manifest)), blobs: [empty, bundle] };
}

/** The index that lists such manifests, as the registry returns it or cosign tags it. */
export const createReferrers = (manifests: readonly Buffer[], artifactType = BUNDLE): Buffer =>
  Buffer.from(
    JSON.stringify({
      schemaVersion: 2,
      mediaType: "application/vnd.oci.image.index.v1+json",
      manifests: manifests.map((bytes) => ({
        ...descriptor(MANIFEST, bytes),
        artifactType,
      })),
    }),
  );
