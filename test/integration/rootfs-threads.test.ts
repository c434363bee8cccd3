import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { afterAll, describe, expect, it } from "vitest";
import { createRootfsBuilder } from "../../src/images/rootfs-builder.ts";
import { compileSource } from "../support/compile.ts";
import { sha256 } from "../support/layers.ts";
import { realClock } from "../support/real-clock.ts";
import { createImage, type ImageLayer } from "../support/resolved-image.ts";
import { TarBuilder } from "../support/tar-builder.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-threads-"));
const output = join(dir, "out.ext4");
const compiled = await compileSource("images/rootfs-thread.ts");

afterAll(async () => {
  rmSync(dir, { recursive: true, force: true });
  await compiled.remove();
});

function build(layers: ImageLayer[], cores: number, threadEntry: URL | null = compiled.entry) {
  rmSync(output, { force: true });
  const builder = createRootfsBuilder({ clock: realClock, threadEntry, cores });
  return builder.build(createImage(layers).image, output, { sync: false });
}

const gzip = (tar: Buffer): Buffer => gzipSync(tar, { level: 1 });
const packWith = (program: string) => (input: Buffer) =>
  execFileSync(program, ["-1", "-c"], { input, maxBuffer: 1e8 });

/** Creates a layer that changes the one below, and claims to be worth a thread of its own. */
function createLayer(index: number, bytes: number, pack = gzip) {
  const tar = new TarBuilder()
    .file("replaced", `by layer ${index}`)
    .file(`.wh.gone-${index - 1}`)
    .file(`gone-${index}`, randomBytes(300_001))
    .file(`kept-${index}`, Buffer.alloc(bytes, randomBytes(1009)))
    .build();
  return { blob: pack(tar), diffId: sha256(tar), sizeBytes: 5_000_000 };
}

describe("a build with several decoders", () => {
  const small = createLayer(0, 10);
  const large = createLayer(1, 17_000_000);

  it("gives the same bytes on any number of cores, with layers larger than the pipes", async () => {
    const packs = [(tar: Buffer) => tar, packWith("zstd"), packWith("xz")];
    const others = packs.map((pack, index) => createLayer(2 + index, 1_500_000, pack));
    const layers = [small, large, ...others, { blob: Buffer.alloc(0) }, large, small];
    const { digest } = await build(layers, 1, null);
    for (const cores of [1, 2]) expect((await build(layers, cores)).digest).toBe(digest);
    execFileSync("e2fsck", ["-fn", output], { stdio: "pipe" });
  });

  it("gives equal bytes in threads that other builds have used, also beside a failing one", async () => {
    const builder = createRootfsBuilder({
      clock: realClock,
      threadEntry: compiled.entry,
      cores: 2,
    });
    const digestOf = async (name: string, layers: ImageLayer[]) => {
      const path = join(dir, name);
      const { digest } = await builder.build(createImage(layers).image, path, { sync: false });
      rmSync(path);
      return digest;
    };
    const layers = [small, createLayer(1, 100_000)];
    const { digest } = await build(layers, 1, null);
    for (let round = 0; round < 3; round++) {
      expect(await Promise.all(["a", "b"].map((name) => digestOf(name, layers)))).toEqual([
        digest,
        digest,
      ]);
      await expect(digestOf("c", [{ ...small, diffId: large.diffId }])).rejects.toMatchObject({
        code: "image_digest_mismatch",
      });
    }
  });

  it("decodes an upper layer while the lowest has not arrived", async () => {
    const events = new EventEmitter();
    const upperRead = once(events, "read");
    async function* lowest() {
      await upperRead;
      yield small.blob;
    }
    async function* upper() {
      // This is more than the pipe to a decoder holds.
      yield createLayer(1, 5_000_000, (tar) => gzipSync(tar, { level: 0 })).blob;
      events.emit("read");
    }
    const layers = [lowest, upper].map((blob) => ({ blob, sizeBytes: small.sizeBytes }));
    expect((await build(layers, 2)).entries).toBe(8);
  });

  it.each(["digest", "diffId"])("checks a layer's %s, whichever thread hashes", async (field) => {
    for (const sizeBytes of [small.sizeBytes, 1e9]) {
      const wrong = { ...small, sizeBytes, [field]: sha256(Buffer.from("other")) };
      const refused = { code: "image_digest_mismatch", meta: { layer: 1 } };
      await expect(build([small, wrong, large], 2)).rejects.toMatchObject(refused);
      expect(existsSync(output)).toBe(false);
    }
  });

  it("reports the lowest damaged layer, although upper ones fail earlier", async () => {
    const cut = (layer: typeof small) => ({ ...layer, blob: layer.blob.subarray(0, -5) });
    async function* broken() {
      yield small.blob;
      throw new Error("the line is dead");
    }
    const layers = [cut(large), cut(small), { ...small, blob: broken }];
    const meta = { reason: "truncated_gzip", layer: 0, after: "kept-1" };
    await expect(build(layers, 2)).rejects.toMatchObject({ meta });
  });

  it("builds an image without layers", async () => {
    expect((await build([], 2)).entries).toBe(0);
  });
});
