import { execFileSync } from "node:child_process";
import {
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { gzipSync } from "node:zlib";
import { afterAll, afterEach, describe, expect, it } from "vitest";
import type { InjectInputs, RootfsBuilder, RootfsBuildProgress } from "../../src/domain/index.ts";
import { assertDiskSpace, neededBytes } from "../../src/images/disk-space.ts";
import { createRootfsBuilder } from "../../src/images/rootfs-builder.ts";
import { compileSource } from "../support/compile.ts";
import { createImage } from "../support/resolved-image.ts";
import { makeCertificate } from "../support/certificates.ts";
import { realClock } from "../support/real-clock.ts";
import { sha256 } from "../support/layers.ts";
import { TarBuilder } from "../support/tar-builder.ts";
import { areSame } from "./ext4/image-builder.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-rootfs-"));
const output = join(dir, "out.ext4");
const here = createRootfsBuilder({ clock: realClock, threadEntry: null });

const compiled = await compileSource("images/rootfs-thread.ts");
const threaded = createRootfsBuilder({ clock: realClock, threadEntry: compiled.entry });

afterAll(async () => {
  rmSync(dir, { recursive: true, force: true });
  await compiled.remove();
});
afterEach(() => {
  rmSync(output, { force: true });
});

const tarball = new TarBuilder()
  .directory("etc/ssl/certs")
  .file("data", Buffer.alloc(5_000_000, "some data "))
  .build();
const upper = new TarBuilder().file("more", "1").file(".wh.nothing").build();
const layers = [
  { blob: gzipSync(tarball), compression: "gzip" as const, diffId: sha256(tarball) },
  { blob: upper, diffId: sha256(upper) },
];
const injection: InjectInputs = {
  caPem: Buffer.from(makeCertificate("cube egress root")),
  envd: Buffer.from("agent"),
};
const build = (builder: RootfsBuilder, image = createImage(layers).image, more = {}) =>
  builder.build(image, output, { sync: false, inject: injection, ...more });

describe("the root filesystem builder", () => {
  it("produces the same bytes in a thread and without, with a valid filesystem", async () => {
    const one = await build(threaded);
    execFileSync("e2fsck", ["-fn", output], { stdio: "pipe" });
    const first = join(dir, "first.ext4");
    renameSync(output, first);
    const two = await build(here);
    expect(two.digest).toBe(one.digest);
    expect(areSame(first, output)).toBe(true);
    rmSync(first);
    expect(one.inject).toMatchObject({ ca_baked: true, ca_seeded: true, envd_installed: true });
    expect(one.manifest.sizeBytes).toBe(one.sizeBytes);
    expect(Object.keys(one.timings)).toContain("unpacking_ms");
  });

  it("gives the same bytes as the first release did", async () => {
    const xattrs = {
      "SCHILY.xattr.user.note": "y",
      "SCHILY.xattr.security.selinux": "of the host",
      "SCHILY.xattr.security.capability": "\x01\0\0\x02\0\x04\0\0\0\0\0\0\0\0\0\0\0\0\0\0",
    };
    const lower = new TarBuilder()
      .directory("./", { mode: 0o711, mtime: 7 })
      .directory("usr/bin", { mtime: 5 })
      .symlink("bin", "usr/bin")
      .symlink("run", "/var/run")
      .pax(xattrs)
      .file("usr/bin/tool", Buffer.alloc(90_000, "tool "), { mode: 0o4755, uid: 3, gid: 70_000 })
      .pax({ "GNU.sparse.map": "8192,4096,1048576,3", "GNU.sparse.size": "2000000" })
      .file("sparse", "s".repeat(4099))
      .directory(".wh..wh.plnk")
      .file(".wh..wh.plnk/1.2", "no link to it")
      .file("old/a", "1")
      .header({ name: "null", type: "3", mode: 0o666, major: 1, minor: 3 });
    const next = new TarBuilder()
      .pax({ comment: "git's", mtime: "1500000000" }, "g")
      .file("bin/other", "2")
      .hardlink("bin/again", "usr/bin/tool")
      .file("old/new", "2")
      .file("old/.wh..wh..opq")
      .directory(".wh.sparse");
    const of = (layer: TarBuilder) => ({ blob: layer.build() });
    const { digest } = await build(here, createImage([of(lower), of(next)]).image, { inject: {} });
    expect(digest).toBe("sha256:af38c9b69e630edd61b14e09dd71c5208634953e2ed3ce3957a7360852834ae3");
  });

  it("gives the filesystem another uuid if injected files or the image's digest differ", async () => {
    const uuid = async (digest: string, inputs: InjectInputs) => {
      await build(here, createImage(layers, digest).image, { inject: inputs });
      const text = execFileSync("dumpe2fs", ["-h", output], { encoding: "utf8", stdio: "pipe" });
      rmSync(output);
      return /UUID: +(\S+)/.exec(text)?.[1];
    };
    const [a, b] = [sha256(Buffer.from("a")), sha256(Buffer.from("b"))];
    const all = [await uuid(a, {}), await uuid(b, {}), await uuid(a, injection), await uuid(a, {})];
    expect(new Set(all).size).toBe(3);
    expect(all[3]).toBe(all[0]);
  });

  it("reports the phases in order, and bytes and layers up to the totals", async () => {
    const seen: RootfsBuildProgress[] = [];
    const onProgress = (progress: RootfsBuildProgress) => seen.push(progress);
    const { image } = createImage(layers);
    await build(threaded, image, { onProgress });
    const phases = seen.map((progress) => progress.phase);
    expect([...new Set(phases)]).toEqual(["PULLING", "UNPACKING", "BUILDING_EXT4"]);
    const total = image.layers.reduce((sum, layer) => sum + layer.sizeBytes, 0);
    expect(seen.at(-1)).toMatchObject({
      downloadedBytes: total,
      totalBytes: total,
      completedLayers: 2,
      totalLayers: 2,
      writtenBytes: 5_000_001,
    });
  });

  it("opens the layers strictly in order", async () => {
    const { image, opened } = createImage([...layers, ...layers]);
    await build(threaded, image);
    expect(opened).toEqual([0, 1, 2, 3]);
  });

  it("reports the reason of an error from the thread, and leaves nothing behind", async () => {
    const layer = new TarBuilder().hardlink("usr/b", "nowhere").build();
    const broken = createImage([...layers, { blob: layer }]).image;
    for (const builder of [threaded, here]) {
      await expect(build(builder, broken)).rejects.toMatchObject({
        name: "AppError",
        code: "image_refused",
        message: "a hard link in the layer names no entry (entry usr/b, layer 3 of 3, image test)",
        meta: { reason: "hardlink_missing_target", layer: 2, path: "usr/b" },
      });
      expect(existsSync(output)).toBe(false);
    }
  });

  it("refuses an invalid certificate before it creates anything", async () => {
    const bad = { inject: { caPem: Buffer.from("none") } };
    await expect(build(threaded, undefined, bad)).rejects.toMatchObject({ code: "ca_invalid" });
    expect(existsSync(output)).toBe(false);
  });

  it("refuses a blob that does not match its digest, even if its content does", async () => {
    const blob = gzipSync(tarball, { level: 1 });
    const digest = sha256(gzipSync(tarball, { level: 9 }));
    const { image } = createImage([{ blob, digest, compression: "gzip", diffId: sha256(tarball) }]);
    for (const builder of [threaded, here]) {
      const refused = { code: "image_digest_mismatch", meta: { digest } };
      await expect(build(builder, image)).rejects.toMatchObject(refused);
      expect(existsSync(output)).toBe(false);
    }
  });

  it("passes on the original error of a source that fails half-way", async () => {
    const failure = new Error("the line is dead");
    async function* broken(): AsyncGenerator<Uint8Array> {
      yield tarball.subarray(0, 1_000_000);
      throw failure;
    }
    for (const builder of [threaded, here]) {
      await expect(build(builder, createImage([{ blob: broken }]).image)).rejects.toBe(failure);
      expect(existsSync(output)).toBe(false);
    }
  });

  it("ends at once when it is cancelled, even while a source is silent", async () => {
    for (const builder of [threaded, here]) {
      const stop = new AbortController();
      const reason = new Error("cancelled");
      async function* stuck(): AsyncGenerator<Uint8Array> {
        yield tarball.subarray(0, 1_000_000);
        stop.abort(reason);
        yield tarball.subarray(1_000_000, 1_000_001);
        await realClock.sleep(60_000, { signal: stop.signal });
      }
      const { image } = createImage([{ blob: stuck }]);
      await expect(build(builder, image, { signal: stop.signal })).rejects.toThrow();
      expect(readdirSync(dir)).not.toContain("out.ext4");
    }
  });

  it("fails with a clear error when the thread runs out of memory, and the process survives", async () => {
    const crash = join(dir, "crash.mjs");
    writeFileSync(crash, "const a = []; for (;;) a.push(new Array(1e5).fill(0.5));");
    const builder = createRootfsBuilder({ clock: realClock, threadEntry: pathToFileURL(crash) });
    await expect(build(builder)).rejects.toMatchObject({
      code: "image_too_large",
      meta: { reason: "out_of_memory" },
    });
    writeFileSync(join(dir, "throw.mjs"), "throw new TypeError('a bug');");
    const buggy = pathToFileURL(join(dir, "throw.mjs"));
    const other = createRootfsBuilder({ clock: realClock, threadEntry: buggy });
    await expect(build(other)).rejects.toMatchObject({ code: "internal" });
  });

  it("leaves an existing file untouched", async () => {
    writeFileSync(output, "precious");
    await expect(build(threaded)).rejects.toThrow();
    expect(readFileSync(output, "utf8")).toBe("precious");
  });
});

describe("the disk space check", () => {
  it("requires four times the compressed size, and reports needed and available bytes", async () => {
    const { image } = createImage([{ blob: Buffer.alloc(100), sizeBytes: 1000 }, { blob: upper }]);
    expect(neededBytes(image)).toBe((1000 + upper.length) * 4);
    await expect(assertDiskSpace(dir, image)).resolves.toBeUndefined();
    await expect(assertDiskSpace(dir, 2 ** 52)).rejects.toMatchObject({
      code: "disk_space_low",
      meta: { needed: 2 ** 52 },
    });
  });

  it("is skipped if free space is unknown", async () => {
    await expect(assertDiskSpace(join(dir, "nowhere"), 2 ** 52)).resolves.toBeUndefined();
  });
});
