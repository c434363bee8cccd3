/** Which images a node uses: registries, digests and signatures, against a registry. */
import { mkdir, symlink } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { imagePolicy, type PolicyConfig } from "../../../src/domain/index.ts";
import { loadConfig } from "../../../src/daemon/host/config.ts";
import { readPublicKeys } from "../../../src/system/public-keys.ts";
import {
  makeKeys,
  createReferrers,
  signatureBundle,
  signatureImage,
  type KeyPair,
  type SignatureDocuments,
} from "../../support/cosign.ts";
import { putImage, startFakeRegistry, type FakeRegistry } from "../../support/fake-registry.ts";
import { assembleOciLayout, sha256Digest } from "../../support/oci-image.ts";
import { Pulls } from "../../support/pulls.ts";

const INDEX = "application/vnd.oci.image.index.v1+json";
const MANIFEST = "application/vnd.oci.image.manifest.v1+json";

let registry: FakeRegistry;
let pulls: Pulls;
let digest: string;
let layers: readonly string[];

beforeEach(async () => {
  pulls = await Pulls.make();
  registry = await startFakeRegistry();
  ({ digest, layers } = putImage(registry, [Buffer.from("layer")]));
});
afterEach(async () => {
  await registry.stop();
  await pulls.remove();
});

const pull = (reference: string, rules: Partial<PolicyConfig>) =>
  pulls.pull(reference, {
    policy: imagePolicy({
      image_registries: [],
      image_digests: "optional",
      image_keys: [],
      ...rules,
    }),
  });
const image = () => `${registry.host}/team/app`;

/** Refused images cost no layer. */
const expectNoLayer = () => {
  const requested = registry.seen.map(({ path }) => path);
  for (const layer of layers) expect(requested.join()).not.toContain(layer);
};

function put({ manifest, blobs }: SignatureDocuments, name: string): void {
  for (const blob of blobs) registry.blobs.set(sha256Digest(blob), blob);
  registry.manifests.set(name, { bytes: manifest, type: MANIFEST });
}
const signatureTag = (of: string) => `${of.replace(":", "-")}.sig`;
const signWith = (keys: readonly KeyPair[], of = digest, beside = of) =>
  put(signatureImage(of, keys), signatureTag(beside));
const keyFile = (key: KeyPair, name = "cosign.pub") => pulls.file(name, key.publicKey);

describe("image_registries", () => {
  test.each([
    "HOST",
    "http://HOST/",
    "HOST/team/*",
    "HOST/team/app",
    "HOST/*",
    "127.0.0.1:*/team/*",
    "*",
    "other.example,*/team/app",
  ])("allows what %s covers", async (patterns) => {
    const image_registries = patterns.replace("HOST", registry.host).split(",");
    expect(await pull(image(), { image_registries })).toBe(digest);
  });

  test.each(["registry.example.com", "HOST/team", "HOST/tea", "HOST/other/*", "127.0.0.1", "app"])(
    "refuses what %s does not cover, before it asks the registry",
    async (pattern) => {
      const image_registries = [pattern.replace("HOST", registry.host)];
      await expect(pull(image(), { image_registries })).rejects.toMatchObject({
        code: "image_not_allowed",
        message: expect.stringMatching(/image .*\/team\/app:latest is refused by image_registries/),
        meta: { rule: "image_registries" },
      });
      expect(registry.seen).toEqual([]);
    },
  );

  test("reads names of Docker Hub as references do", async () => {
    const refused = async (pattern: string, reference: string) => {
      const image_digests = "required";
      const error: unknown = await pull(reference, {
        image_registries: [pattern],
        image_digests,
      }).catch((thrown: unknown) => thrown);
      return (error as { code: string }).code;
    };
    // The second rule rejects images that the first one allows, so nothing is pulled.
    expect(await refused("nginx", "nginx:1")).toBe("image_digest_required");
    expect(await refused("docker.io/nginx", "docker.io/library/nginx")).toBe(
      "image_digest_required",
    );
    expect(await refused("bitnami/*", "bitnami/redis")).toBe("image_digest_required");
    expect(await refused("nginx", "nginx/nginx-ingress")).toBe("image_not_allowed");
    expect(await refused("bitnami/*", "redis")).toBe("image_not_allowed");
  });

  test.each([
    ["image_registries", "registry.example.com/app:1.2", "names a version"],
    ["image_registries", `host.example/app@sha256:${"0".repeat(64)}`, "names a version"],
    ["image_registries", "host.example/App", "is no pattern"],
    ["image_registries", "oci:images", "needs an absolute path"],
    ["image_keys", "/etc/cosign.pub", "is not PATTERN=FILE"],
    ["image_keys", "oci:/srv=/etc/cosign.pub", "have no signatures"],
    ["image_digests", "always", "image_digests"],
  ])("a mistake in %s is refused at the start: %s", (key, value, why) => {
    const input = { flags: {}, environment: {}, hostname: "host" };
    const file = { path: "config.toml", text: `${key} = ${JSON.stringify(value)}` };
    expect(() => loadConfig({ ...input, file })).toThrow(why);
  });
});

describe("image_digests", () => {
  test("refuses a tag, and takes the same image by its digest", async () => {
    const rules = { image_digests: "required" } as const;
    await expect(pull(`${image()}:latest`, rules)).rejects.toMatchObject({
      code: "image_digest_required",
      message: expect.stringContaining(`${image()}@sha256:…`),
    });
    expect(registry.seen).toEqual([]);
    expect(await pull(`${image()}@${digest}`, rules)).toBe(digest);
  });
});

describe("image_keys", () => {
  test.each(["ECDSA P-256", "RSA", "Ed25519"] as const)(
    "accepts a signature by a key of kind %s, beside one by a stranger",
    async (kind) => {
      const key = makeKeys(kind);
      signWith([makeKeys(kind), key]);
      expect(await pull(image(), { image_keys: [`*=${await keyFile(key)}`] })).toBe(digest);
    },
  );

  test("refuses an unsigned image, one by another key, and a signature of another image", async () => {
    const key = makeKeys();
    const image_keys = [`${registry.host}/team/*=${await keyFile(key)}`];
    await expect(pull(image(), { image_keys })).rejects.toMatchObject({
      code: "image_unsigned",
      message: expect.stringMatching(/has no signature.*cosign\.pub.*cosign sign/),
    });
    signWith([makeKeys(), makeKeys("RSA"), makeKeys("Ed25519")]);
    await expect(pull(image(), { image_keys })).rejects.toMatchObject({
      code: "image_signature_invalid",
      message: expect.stringContaining("none of its 3 signatures is by that key"),
    });
    const other = putImage(registry, [Buffer.from("other")], { tag: "other" });
    signWith([key], other.digest, digest);
    await expect(pull(image(), { image_keys })).rejects.toMatchObject({
      code: "image_signature_invalid",
      message: expect.stringContaining(`about another image, ${other.digest}`),
    });
    expectNoLayer();
    signWith([key]);
    expect(await pull(image(), { image_keys })).toBe(digest);
  });

  test("refuses a damaged payload, signature and manifest as unsigned or invalid", async () => {
    const key = makeKeys();
    const image_keys = [`*=${await keyFile(key)}`];
    const { manifest, blobs } = signatureImage(digest, [key]);
    const [, payload = Buffer.alloc(0)] = blobs;
    signWith([key]);
    registry.blobs.set(
      sha256Digest(payload),
      Buffer.from(payload.toString().replace("app", "apq")),
    );
    await expect(pull(image(), { image_keys })).rejects.toMatchObject({ code: "image_unsigned" });
    const spoilt = manifest.toString().replace(/(signature":")..../, "$1AAAA");
    put({ manifest: Buffer.from(spoilt), blobs }, signatureTag(digest));
    await expect(pull(image(), { image_keys })).rejects.toMatchObject({
      code: "image_signature_invalid",
    });
    put({ manifest: Buffer.from('{"layers":7}'), blobs: [] }, signatureTag(digest));
    await expect(pull(image(), { image_keys })).rejects.toMatchObject({ code: "image_unsigned" });
  });

  test("the closest pattern decides, several keys of it are alternatives, others need none", async () => {
    const [ours, theirs, next] = [makeKeys(), makeKeys(), makeKeys("Ed25519")];
    const all = `*=${await keyFile(ours, "ours.pub")}`;
    const closer = `${registry.host}/team/*`;
    const image_keys = [
      all,
      `${closer}=${await keyFile(theirs, "theirs.pub")}`,
      `${closer}=${await keyFile(next, "next.pub")}`,
    ];
    signWith([ours]);
    await expect(pull(image(), { image_keys })).rejects.toThrow(/theirs\.pub or .*next\.pub/);
    signWith([next]);
    expect(await pull(image(), { image_keys })).toBe(digest);
    expect(await pull(image(), { image_keys: ["ghcr.io/*=/nowhere"] })).toBe(digest);
  });

  test("accepts bundles of cosign 3, by the registry's list and by its tag", async () => {
    const key = makeKeys();
    const image_keys = [`*=${await keyFile(key)}`];
    const bundle = signatureBundle(digest, key);
    const packages = signatureBundle(digest, key, "https://spdx.dev/Document");
    put(packages, sha256Digest(packages.manifest));
    const list = (...of: SignatureDocuments[]) =>
      createReferrers(of.map(({ manifest }) => manifest));
    // A list of packages is signed by the same key, and says nothing about the image itself.
    const tag = digest.replace(":", "-");
    registry.manifests.set(tag, { bytes: list(packages), type: INDEX });
    await expect(pull(image(), { image_keys })).rejects.toMatchObject({ code: "image_unsigned" });
    put(bundle, sha256Digest(bundle.manifest));
    registry.manifests.set(tag, { bytes: list(packages, bundle), type: INDEX });
    expect(await pull(image(), { image_keys })).toBe(digest);
    // cosign 3.0 lists a bundle under the tag with the type of its config.
    const empty = createReferrers([bundle.manifest], "application/vnd.oci.empty.v1+json");
    registry.manifests.set(tag, { bytes: empty, type: INDEX });
    expect(await pull(image(), { image_keys })).toBe(digest);
    registry.manifests.delete(tag);
    registry.misbehave = (_request, response, path) => {
      if (!path.endsWith(`/referrers/${digest}`)) return false;
      response.setHeader("content-type", INDEX);
      response.end(list(bundle));
      return true;
    };
    expect(await pull(image(), { image_keys })).toBe(digest);
  });

  test("the signature of an index covers its images, also when one is pulled again", async () => {
    const key = makeKeys();
    const manifest = registry.manifests.get(digest)?.bytes.length;
    const platform = { os: "linux", architecture: "amd64" };
    const index = Buffer.from(
      JSON.stringify({
        schemaVersion: 2,
        mediaType: INDEX,
        manifests: [{ mediaType: MANIFEST, digest, size: manifest, platform }],
      }),
    );
    registry.manifests.set("multi", { bytes: index, type: INDEX });
    registry.manifests.set(sha256Digest(index), { bytes: index, type: INDEX });
    signWith([key], sha256Digest(index));
    const image_keys = [`*=${await keyFile(key)}`];
    expect(await pull(`${image()}:multi`, { image_keys })).toBe(digest);
    const policy = imagePolicy({ image_registries: [], image_digests: "required", image_keys });
    const again = (listedBy?: string) =>
      pulls.pull(`${image()}@${digest}`, { policy }, undefined, listedBy);
    expect(await again(sha256Digest(index))).toBe(digest);
    await expect(again()).rejects.toMatchObject({ code: "image_unsigned" });
    // An index that does not list the image says nothing about it.
    const other = putImage(registry, [Buffer.from("other")], { tag: "other" });
    signWith([key], other.digest);
    await expect(again(other.digest)).rejects.toMatchObject({ code: "image_unsigned" });
  });

  test("a registry that fails is no registry without signatures", async () => {
    const key = makeKeys();
    signWith([key]);
    registry.misbehave = (_request, response, path) => {
      if (!path.endsWith(".sig")) return false;
      response.writeHead(500).end();
      return true;
    };
    const image_keys = [`*=${await keyFile(key)}`];
    await expect(pull(image(), { image_keys })).rejects.toMatchObject({
      code: "registry_unavailable",
    });
  });

  test("files of keys are read as people save them, and mistakes are named", async () => {
    const key = makeKeys();
    const windows = Buffer.from(`\uFEFF${key.publicKey.replaceAll("\n", "\r\n")}`, "utf16le");
    const read = async (content: string | Buffer) =>
      readPublicKeys("image_keys", await pulls.file("some.pub", content));
    expect(await read(windows)).toHaveLength(1);
    expect(await read(key.publicKey.replaceAll("\n", "\r"))).toHaveLength(1);
    expect(await read(key.publicKey + makeKeys("RSA").publicKey)).toHaveLength(2);
    const secret = key.privateKey.export({ type: "pkcs8", format: "pem" });
    await expect(read(secret)).rejects.toThrow("holds a private key");
    await expect(read("cosign")).rejects.toThrow("holds no PEM public key");
    await expect(read(key.publicKey.replace(/\n.{20}/, "\n"))).rejects.toThrow("is not valid");
    await expect(readPublicKeys("image_keys", "/nowhere")).rejects.toMatchObject({
      code: "config_invalid",
      message: expect.stringContaining("does not exist"),
    });
  });
});

test("images on the disk need a folder that the policy names, behind all links", async () => {
  const entries = [{ path: "file", type: "file", content: "x" }] as const;
  const make = async (folder: string) => {
    await mkdir(join(pulls.dir, folder), { recursive: true });
    return assembleOciLayout(join(pulls.dir, folder, "app"), {
      layers: [{ entries: [...entries] }],
    });
  };
  const made = await make("images");
  await make("elsewhere");
  await symlink(join(pulls.dir, "elsewhere/app"), join(pulls.dir, "images/link"));
  const image_registries = ["*", `oci:${pulls.dir}/images/*`];
  const local = (path: string) => `oci:${pulls.dir}/${path}`;
  const image_keys = ["*=/nowhere"];
  expect(await pull(local("images/app"), { image_registries, image_keys })).toBe(
    made.manifest.digest,
  );
  for (const path of ["elsewhere/app", "images/link", "images/../elsewhere/app"]) {
    await expect(pull(local(path), { image_registries })).rejects.toMatchObject({
      code: "image_not_allowed",
      message: expect.stringContaining("add oci:/FOLDER/* there"),
    });
  }
  // Any rule shuts them out: they have neither a registry nor a signature.
  for (const rules of [{ image_digests: "required" }, { image_keys }] as const) {
    await expect(pull(local("images/app"), rules)).rejects.toMatchObject({
      code: "image_not_allowed",
    });
  }
});
