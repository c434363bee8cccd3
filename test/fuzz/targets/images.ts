/** Documents that describe and sign an image, and certificates. */
import { createPrivateKey, createPublicKey } from "node:crypto";
import { rootCertificates } from "node:tls";
import { readCertificates } from "../../../src/system/certificates.ts";
import { readPublicKeys } from "../../../src/system/public-keys.ts";
import { bundleContains, parseCas } from "../../../src/images/layers/ca.ts";
import { openArchive, type ArchiveFiles } from "../../../src/formats/oci/archive.ts";
import { readDockerArchive } from "../../../src/images/source/docker-archive.ts";
import { joinLayers, parseConfig, parseManifest } from "../../../src/images/source/manifest.ts";
import { readLayout } from "../../../src/images/source/oci-layout.ts";
import { choosePlatform, hostPlatform } from "../../../src/images/source/platform.ts";
import { assertSigned } from "../../../src/images/source/signatures.ts";
import { parseImagePattern } from "../../../src/domain/index.ts";
import { signatureBundle, signatureImage } from "../../support/cosign.ts";
import { sha256 } from "../../support/layers.ts";
import { TarBuilder } from "../../support/tar-builder.ts";
import {
  toBytes,
  codes,
  writeInputFile,
  scratchPath,
  type Parser,
  type Parsers,
  type Target,
} from "../target.ts";
import { openScratch } from "../../../src/images/source/prefetch.ts";

const PLATFORM = hostPlatform("x64");
const describe = (type: string, bytes: Buffer) => ({
  mediaType: `application/vnd.oci.image.${type}`,
  digest: sha256(bytes),
  size: bytes.length,
});
const blobPath = (bytes: Buffer): string => `blobs/${sha256(bytes).replace(":", "/")}`;
const LAYER = new TarBuilder().file("a").build();
const CONFIG = toBytes({
  ...PLATFORM,
  config: { Cmd: ["sh"], Entrypoint: "/init", Env: ["A=1"], ExposedPorts: { "80/tcp": {} } },
  rootfs: { type: "layers", diff_ids: [sha256(LAYER)] },
});
const MANIFEST = toBytes({
  schemaVersion: 2,
  config: describe("config.v1+json", CONFIG),
  layers: [describe("layer.v1.tar", LAYER)],
});
const annotations = { "org.opencontainers.image.ref.name": "app:1" };
const platform = { ...PLATFORM, variant: "v1" };
const INDEX = { manifests: [{ ...describe("manifest.v1+json", MANIFEST), platform, annotations }] };
const refuses = codes(
  ...(["image_refused", "image_platform_missing", "image_not_found"] as const),
  ...(["image_digest_mismatch", "invalid_image_reference"] as const),
);

/** Puts the input into an otherwise valid archive. */
const member = (
  name: string,
  sample: object,
  read: (files: ArchiveFiles) => Promise<unknown>,
): Parser => ({
  samples: [sample],
  refuses,
  async read({ bytes }) {
    const tar = new TarBuilder().file(name, bytes);
    tar.file("oci-layout", '{"imageLayoutVersion":"1.0.0"}');
    for (const blob of [LAYER, CONFIG, MANIFEST]) tar.file(blobPath(blob), blob);
    const files = await openArchive(writeInputFile(tar.build()), () =>
      openScratch(scratchPath(""), "archive.part"),
    );
    return read(files).finally(() => files.close());
  },
});

/** An Ed25519 key of zeros, whose signatures are the same in every run. */
const key = Buffer.from("302e020100300506032b657004220420".padEnd(96, "0"), "hex");
const privateKey = createPrivateKey({ key, format: "der", type: "pkcs8" });
const publicKey = createPublicKey(privateKey).export({ type: "spki", format: "pem" });

function signatures(): Parsers {
  const digest = sha256(MANIFEST);
  const rule = {
    pattern: parseImagePattern("*"),
    files: [writeInputFile(publicKey, "cosign.pub")],
  };
  const check = async (manifest: Buffer, blob: Buffer) => {
    const documents = {
      findManifest: async () => manifest,
      findReferrers: async () => undefined,
      readBlob: async () => blob,
    };
    await assertSigned(documents, rule, [digest], "app");
    return true;
  };
  const createParser = (sample: Buffer, read: Parser["read"]): Parser => ({
    samples: [sample],
    read,
    refuses: codes("image_unsigned", "image_signature_invalid"),
  });
  const plain = signatureImage(digest, [{ publicKey, privateKey }]);
  const bundle = signatureBundle(digest, { publicKey, privateKey });
  return {
    signature: createParser(plain.manifest, ({ bytes }) => check(bytes, plain.blobs[1]!)),
    "signed payload": createParser(plain.blobs[1]!, ({ bytes }) => check(plain.manifest, bytes)),
    "signed bundle": createParser(bundle.blobs[1]!, ({ bytes }) => check(bundle.manifest, bytes)),
  };
}

export const manifests: Target = () => ({
  manifest: {
    samples: [MANIFEST, INDEX],
    refuses,
    read({ bytes }) {
      const found = parseManifest(bytes, "");
      if (found.kind === "index") return choosePlatform(found.manifests, PLATFORM);
      return joinLayers(found.layers, [sha256(LAYER)]);
    },
  },
  config: { samples: [CONFIG], refuses, read: ({ bytes }) => parseConfig(bytes, PLATFORM) },
  layout: member("index.json", INDEX, (files) => readLayout(files, "app:1", PLATFORM)),
  "docker save": member(
    "manifest.json",
    [{ Config: blobPath(CONFIG), RepoTags: ["app:1"], Layers: [blobPath(LAYER)] }],
    (files) => readDockerArchive(files, "app:1", PLATFORM),
  ),
  ...signatures(),
});

export const certificates: Target = () => {
  const { der, pem } = parseCas(Buffer.from(rootCertificates[0]!))[0]!;
  return {
    "egress CA": {
      samples: [pem],
      read: ({ bytes }) => parseCas(bytes),
      refuses: codes("ca_invalid"),
    },
    "image's CAs": {
      samples: [pem + pem],
      maxBytes: 1024 ** 2,
      read: ({ bytes }) => bundleContains(bytes, der) || undefined,
    },
    "registry CAs": {
      samples: [pem, der],
      read: ({ bytes }) => readCertificates("registry_ca_file", writeInputFile(bytes)),
      refuses: codes("config_invalid"),
    },
    "public keys": {
      samples: [publicKey],
      read: ({ bytes }) => readPublicKeys("image_keys", writeInputFile(bytes)),
      refuses: codes("config_invalid"),
    },
  };
};
