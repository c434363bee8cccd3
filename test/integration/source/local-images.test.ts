/** Images on this node's disk, as people and their tools leave them there. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { cp, mkdir, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createImageSource } from "../../../src/images/source/source.ts";
import type { Descriptor } from "../../support/oci-image.ts";
import {
  assembleOciLayout,
  sha256Digest,
  makeTar,
  writeImage,
  writeIndex,
} from "../../support/oci-image.ts";
import { fakeClock, recordingLog, steadyRandom } from "../../support/source-ports.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-local-"));
const source = createImageSource({ clock: fakeClock(), random: steadyRandom, log: recordingLog() });
afterAll(() => rmSync(dir, { recursive: true }));

const REF_NAME = "org.opencontainers.image.ref.name";
const FULL_NAME = "io.containerd.image.name";
const file = (path: string, content: Uint8Array | string) =>
  ({ path, type: "file", content }) as const;
const pack = (program: string, bytes: Buffer) => execFileSync(program, ["-c"], { input: bytes });

async function resolve(reference: string) {
  const platform = { os: "linux", architecture: "amd64" } as const;
  const image = await source.resolve(reference, { platform, scratchDir: join(dir, "scratch") });
  await image.close();
  return image;
}

const tar = await makeTar([file("a", "1")]);
const config = Buffer.from(
  JSON.stringify({ os: "linux", rootfs: { type: "layers", diff_ids: [sha256Digest(tar)] } }),
);
const saved = await makeTar([
  file("manifest.json", JSON.stringify([{ Config: "c", RepoTags: ["x:1"], Layers: ["l"] }])),
  file("c", config),
  file("l", tar),
]);
const digest = sha256Digest(config);

describe("an archive of docker save", () => {
  it.each<[string, (bytes: Buffer) => Buffer]>([
    ["gzip", gzipSync],
    ["gzip and zeros", (bytes) => Buffer.concat([gzipSync(bytes), Buffer.alloc(512)])],
    ["zstd", (bytes) => pack("zstd", bytes)],
    ["xz", (bytes) => pack("xz", bytes)],
    ["bzip2", (bytes) => pack("bzip2", bytes)],
  ])("may be compressed with %s", async (_, compress) => {
    const path = join(dir, "packed");
    writeFileSync(path, compress(saved));
    expect((await resolve(`docker-archive:${path}:x:1`)).digest).toBe(digest);
  });

  it.each(["xz", "bzip2", "zstd"])("may have layers in %s", async (program) => {
    const path = join(dir, `layers-${program}.tar`);
    const list = [{ Config: "c", RepoTags: null, Layers: ["l"] }];
    const entries = [file("manifest.json", JSON.stringify(list)), file("c", config)];
    writeFileSync(path, await makeTar([...entries, file("l", pack(program, tar))]));
    const { layers } = await resolve(`docker-archive:${path}`);
    expect(layers).toMatchObject([{ compression: program, diffId: sha256Digest(tar) }]);
  });

  it.each(["my image.tar", "img(1).tar", "grün.tar", "web:1.tar", "a@b:c d.tar", "x;y&z'.tar"])(
    "may have the name %s, with a tag and without",
    async (name) => {
      const path = join(dir, name);
      writeFileSync(path, saved);
      for (const tag of ["", ":x:1", ":@0"]) {
        const found = await resolve(`docker-archive:${path}${tag}`);
        expect([found.digest, found.reference]).toEqual([digest, `docker-archive:${path}${tag}`]);
      }
      await expect(resolve(`docker-archive:${path}:y:2`)).rejects.toMatchObject({
        code: "image_not_found",
        message: expect.stringContaining(`contains x:1 (image docker-archive:${path}:y:2)`),
      });
    },
  );

  it("is read at the first colon if a file is there, as before", async () => {
    writeFileSync(join(dir, "both"), saved);
    writeFileSync(join(dir, "both:x:1"), "no archive");
    expect((await resolve(`docker-archive:${dir}/both:x:1`)).digest).toBe(digest);
  });

  it("is named in an error, with the cause", async () => {
    const text = Buffer.from("\ufeffmanifest.json", "utf16le");
    writeFileSync(join(dir, "text.tar"), text);
    await expect(resolve(`docker-archive:${dir}/text.tar`)).rejects.toThrow(/use docker save -o/);
    await expect(resolve(`docker-archive:${dir}/none.tar`)).rejects.toMatchObject({
      code: "image_not_found",
      message: `the image archive does not exist on this node (image docker-archive:${dir}/none.tar)`,
    });
  });
});

describe("an image layout", () => {
  const store = join(dir, "store");
  let image: Descriptor;
  let arm: Descriptor;
  let other: Descriptor;
  const attestation = () => ({
    ...other,
    platform: { os: "unknown", architecture: "unknown" },
    annotations: { "vnd.docker.reference.type": "attestation-manifest" },
  });
  beforeAll(async () => {
    const of = async (content: string, architecture: string) =>
      (await writeImage(store, { layers: [{ entries: [file("a", content)] }], architecture }))
        .manifest;
    [image, arm, other] = [await of("1", "amd64"), await of("2", "arm64"), await of("3", "amd64")];
  });

  async function writeLayout(...manifests: object[]): Promise<string> {
    const folder = join(dir, "Meine Bilder/web:neu");
    await rm(folder, { recursive: true, force: true });
    await mkdir(folder, { recursive: true });
    symlinkSync(join(store, "blobs"), join(folder, "blobs"));
    await writeIndex(folder, manifests);
    return `oci:${folder}`;
  }
  const named = (descriptor: Descriptor, ref: string, full?: string) => ({
    ...descriptor,
    annotations: { [REF_NAME]: ref, ...(full === undefined ? {} : { [FULL_NAME]: full }) },
  });

  it("may give one image two names, also for several platforms", async () => {
    const two = await writeLayout(named(image, "a"), named(image, "b"));
    expect((await resolve(two)).digest).toBe(image.digest);
    expect((await resolve(`${two}:b`)).digest).toBe(image.digest);
    const all = ["a", "b"].flatMap((name) => [named(arm, name), named(image, name)]);
    expect((await resolve(await writeLayout(...all))).digest).toBe(image.digest);
  });

  it("may have attestations and others without a name beside the image", async () => {
    for (const beside of [attestation(), other]) {
      const layout = await writeLayout(beside, named(image, "a"));
      expect((await resolve(layout)).digest).toBe(image.digest);
    }
    expect((await resolve(await writeLayout(image, attestation()))).digest).toBe(image.digest);
  });

  it("needs docker's name to choose among several images", async () => {
    const [x, y] = ["docker.io/library/x:1", "docker.io/library/y:1"];
    const layout = await writeLayout(named(image, "1", x), named(other, "1", y));
    for (const unclear of [layout, `${layout}:1`]) {
      await expect(resolve(unclear)).rejects.toMatchObject({ code: "invalid_image_reference" });
    }
    expect((await resolve(`${layout}:x:1`)).digest).toBe(image.digest);
    expect((await resolve(`${layout}:${y}`)).digest).toBe(other.digest);
  });

  it("may have layers of foreign types, unless their content is elsewhere", async () => {
    const folder = join(dir, "foreign");
    const mediaType = "application/vnd.docker.image.rootfs.foreign.diff.tar.gzip";
    const entries = [file("a", "1")];
    const { layers } = await assembleOciLayout(folder, {
      architecture: "amd64",
      layers: [{ entries, mediaType }],
    });
    expect((await resolve(`oci:${folder}`)).layers).toMatchObject([{ mediaType }]);
    const blob = layers[0]?.digest.slice(7) ?? "";
    renameSync(join(folder, "blobs/sha256", blob), join(dir, "elsewhere"));
    await expect(resolve(`oci:${folder}`)).rejects.toMatchObject({
      meta: { reason: "foreign_layer" },
    });
  });

  it("is found in an archive of either kind", async () => {
    const folder = join(dir, "plain");
    await cp(store, folder, { recursive: true });
    await writeIndex(folder, [named(image, "a")]);
    execFileSync("tar", ["-cf", join(dir, "layout.tar"), "-C", folder, "."]);
    expect((await resolve(`docker-archive:${dir}/layout.tar`)).digest).toBe(image.digest);
    writeFileSync(join(dir, "saved.tar"), saved);
    expect((await resolve(`oci-archive:${dir}/saved.tar`)).digest).toBe(digest);
    expect((await readFile(join(dir, "saved.tar"))).equals(saved)).toBe(true);
  });
});
