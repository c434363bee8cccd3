import { execFileSync } from "node:child_process";
import { gzipSync, zstdCompressSync } from "node:zlib";
import { describe, expect, it, vi } from "vitest";
import type { TestLayer } from "../../../support/layers.ts";
import { applyLayers, captureError, sha256 } from "../../../support/layers.ts";
import { decompress } from "../../../../src/formats/compression/decompress.ts";
import { decodeZstd } from "../../../../src/formats/compression/zstd-wasm.ts";
import { splitPieces } from "../../../support/layers.ts";
import { TarBuilder } from "../../../support/tar-builder.ts";
import { isAppError } from "../../../../src/domain/index.ts";
import { all, layer, names, zstd, zstdFrames } from "./sample-layer.ts";

describe("decompressing gzip layers", () => {
  it("accepts input in pieces of any size and checks the diff id", async () => {
    const blob = gzipSync(layer);
    for (const pieceBytes of [997, 65_536, blob.length]) {
      const diffId = sha256(layer);
      expect(await names({ blob, diffId, pieceBytes })).toEqual(all);
    }
  });

  it("reads several members, split anywhere", async () => {
    const first = gzipSync(layer.subarray(0, 100_000));
    const blob = Buffer.concat([first, gzipSync(layer.subarray(100_000))]);
    for (const pieceBytes of [first.length, 1000, blob.length]) {
      const input = { blob, diffId: sha256(layer), pieceBytes };
      expect(await names(input)).toEqual(all);
    }
  });

  it("reads a layer without any bytes, as docker 1.10 saved it", async () => {
    expect(await names({ blob: Buffer.alloc(0), diffId: sha256(Buffer.alloc(0)) })).toEqual([]);
  });

  const packed = gzipSync(layer);
  const damaged = Buffer.from(packed);
  damaged.fill(0x55, 5000, 5100);
  const flipped = Buffer.from(packed);
  flipped[flipped.length - 5]! ^= 1;
  it.each<[string, TestLayer]>([
    ["truncated_gzip", { blob: packed.subarray(0, packed.length - 5) }],
    ["truncated_gzip", { blob: packed.subarray(0, 1000) }],
    ["bad_gzip", { blob: flipped }],
    ["not_a_tar", { blob: gzipSync(Buffer.from("no tar at all".repeat(100))) }],
  ])("refuses with %s", async (reason, input) => {
    expect(await captureError([input])).toBe(reason);
  });

  it("refuses a damaged layer, whichever check notices it first", async () => {
    const rejection = await captureError([{ blob: damaged }]);
    expect(["bad_gzip", "bad_checksum"]).toContain(rejection);
  });

  it.each([
    ["garbage", Buffer.from("garbage after the end")],
    ["zeros", Buffer.alloc(100)],
    ["a zero and garbage", Buffer.from("\0garbage")],
  ])("refuses a layer followed by %s", async (_, tail) => {
    for (const pieceBytes of [packed.length, packed.length + 50, 1024]) {
      const blob = Buffer.concat([packed, tail]);
      const reason = await captureError([{ blob, pieceBytes }]);
      expect(["bad_gzip", "compressed_trailing_data"]).toContain(reason);
    }
  });
});

describe("decompressing zstd layers", () => {
  it("reads several frames and skips a skippable one", async () => {
    const blob = zstdFrames();
    for (const pieceBytes of [1000, blob.length]) {
      const input = { blob, diffId: sha256(layer), pieceBytes };
      expect(await names(input)).toEqual(all);
    }
  });

  it("counts its pieces from the start of each frame, as the digests of images require", async () => {
    const frames = [70_000, 300_000].map((bytes) => zstdCompressSync(Buffer.alloc(bytes)));
    const pieces = await Array.fromAsync(decompress(splitPieces(Buffer.concat(frames))));
    expect(pieces.map(({ length }) => length)).toEqual([70_000, 131_072, 131_072, 37_856]);
  });

  it("reads the highest compression level with the longest window", async () => {
    const big = new TarBuilder().file("big", Buffer.alloc(20_000_000, "pattern")).build();
    const blob = zstd(big, "--ultra", "-20");
    expect(await names({ blob, diffId: sha256(big) })).toEqual(["big"]);
  });

  const packed = zstd(layer);
  const damaged = Buffer.from(packed);
  damaged[damaged.length - 1]! ^= 1;
  it.each<[string, TestLayer]>([
    ["truncated_zstd", { blob: packed.subarray(0, packed.length - 5) }],
    ["truncated_zstd", { blob: packed.subarray(0, 1000) }],
    ["truncated_zstd", { blob: Buffer.concat([packed, packed.subarray(0, 2)]) }],
    ["bad_zstd", { blob: damaged }],
    ["bad_zstd", { blob: Buffer.concat([packed, Buffer.from("garbage after it")]) }],
  ])("refuses with %s", async (reason, input) => {
    expect(await captureError([input])).toBe(reason);
  });

  it("never hangs when any single byte is wrong", async () => {
    const small = zstd(layer.subarray(0, 20_000));
    for (let at = 4; at < small.length; at += 997) {
      const wrong = Buffer.from(small);
      wrong[at]! ^= 0x41;
      try {
        for await (const bytes of decodeZstd(splitPieces(wrong, 500))) expect(bytes).toBeDefined();
      } catch (error) {
        expect(isAppError(error, "image_refused")).toBe(true);
      }
    }
  });
});

describe.each([
  ["xz", ["-6"]],
  ["bzip2", ["-9"]],
])("decompressing %s layers with the host's program", (program, options) => {
  const pack = (bytes: Buffer) => execFileSync(program, ["-c", ...options], { input: bytes });
  const packed = pack(layer);

  it("reads one stream, and several", async () => {
    const halves = Buffer.concat([pack(layer.subarray(0, 5000)), pack(layer.subarray(5000))]);
    for (const blob of [packed, halves]) {
      for (const pieceBytes of [100, blob.length]) {
        expect(await names({ blob, pieceBytes, diffId: sha256(layer) })).toEqual(all);
      }
    }
  });

  it("refuses damaged and truncated data", async () => {
    const damaged = Buffer.from(packed).fill(0x55, 5000, 5100);
    // bzip2 writes a block before it has checked it.
    const reasons = [`bad_${program}`, "bad_checksum", "not_a_tar"];
    expect(reasons).toContain(await captureError([{ blob: damaged }]));
    const cut = { blob: packed.subarray(0, packed.length - 50) };
    expect(await captureError([cut])).toBe(`truncated_${program}`);
  });

  it("passes an error of the source on unchanged, and ends when nobody reads on", async () => {
    async function* broken(): AsyncGenerator<Uint8Array> {
      yield packed.subarray(0, 1000);
      throw new Error("the line is dead");
    }
    const drain = async () => {
      for await (const bytes of decompress(broken())) expect(bytes).toBeDefined();
    };
    await expect(drain()).rejects.toThrow("the line is dead");
    for await (const bytes of decompress(splitPieces(packed))) {
      expect(bytes.length).toBeGreaterThan(0);
      break;
    }
  });

  it("names the missing program and its package", async () => {
    vi.stubEnv("PATH", "/nowhere");
    try {
      await expect(applyLayers([{ blob: packed }])).rejects.toMatchObject({
        message: expect.stringMatching(`needs the program ${program} on this node: install`),
        meta: { reason: "decoder_missing", layer: 0 },
      });
    } finally {
      vi.unstubAllEnvs();
    }
  });
});

describe("limits and digests", () => {
  it("refuses a layer that expands past the limit", async () => {
    const input = { blob: gzipSync(layer) };
    expect(await captureError([input], { expandedBytes: layer.length })).toBe("accepted");
    expect(await captureError([input], { expandedBytes: layer.length - 1 })).toBe(
      "decompression_bomb",
    );
  });

  it("counts the expanded bytes of all layers together", async () => {
    const limits = { expandedBytes: layer.length * 2 - 1 };
    expect(await captureError([layer, layer], limits)).toBe("decompression_bomb");
  });

  it("accepts zeros of any compression ratio, which take no space", async () => {
    const blob = zstd(new TarBuilder().file("z", Buffer.alloc(8_000_000)).build());
    expect(await captureError([{ blob }], { ratioFloorBytes: 1_000_000 })).toBe("accepted");
  });

  it("refuses to fill the disk from a few bytes, in one layer or in several", async () => {
    const blob = zstd(new TarBuilder().file("z", Buffer.alloc(4_000_000, "1")).build());
    expect(await captureError([{ blob }, { blob }])).toBe("accepted");
    const limits = { ratioFloorBytes: 5_000_000 };
    expect(await captureError([{ blob }], limits)).toBe("accepted");
    expect(await captureError([{ blob }, { blob }], limits)).toBe("decompression_bomb");
  });

  it("raises image_digest_mismatch when the content does not match the diff id", async () => {
    const diffId = `sha256:${"0".repeat(64)}`;
    const input = { blob: gzipSync(layer), diffId };
    expect(await captureError([input])).toBe("image_digest_mismatch");
  });

  it("passes an error of the source on unchanged", async () => {
    async function* broken(): AsyncGenerator<Uint8Array> {
      yield gzipSync(layer).subarray(0, 100);
      throw new Error("the line is dead");
    }
    const drain = async () => {
      for await (const bytes of decompress(broken())) expect(bytes).toBeDefined();
    };
    await expect(drain()).rejects.toThrow("the line is dead");
  });
});
