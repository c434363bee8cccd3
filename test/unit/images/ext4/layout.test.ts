import { expect, test } from "vitest";
import { crc32c } from "../../../../src/domain/base/crc32c.ts";
import { halfMd4 } from "../../../../src/images/ext4/half-md4.ts";
import { computeGeometry, hasSuperblock, imageBytes } from "../../../../src/formats/ext4/layout.ts";

const MIB = 1024 ** 2;

test("crc32c matches the test vectors of RFC 3720", () => {
  const of = (bytes: Uint8Array) => (crc32c(0xffffffff, bytes) ^ 0xffffffff) >>> 0;
  expect(of(Buffer.from("123456789"))).toBe(0xe3069283);
  expect(of(Buffer.alloc(32))).toBe(0x8a9136aa);
  expect(of(Buffer.alloc(32, 0xff))).toBe(0x62a8ab43);
  expect(of(Buffer.from(Array.from({ length: 32 }, (_, i) => i)))).toBe(0x46dd794e);
});

test("crc32c of any part of a buffer equals that of its bytes one by one", () => {
  const bytes = Uint8Array.from({ length: 103 }, (_, at) => at * 151).subarray(3);
  let expected = 7;
  for (let end = 5; end <= bytes.length; end++) {
    expect(crc32c(7, bytes, 5, end)).toBe(expected);
    expected = crc32c(expected, bytes, end, end + 1);
  }
});

test("half MD4 matches dx_hash of debugfs", () => {
  const seed = [0x03020100, 0x07060504, 0x0b0a0908, 0x0f0e0d0c];
  const of = (text: string) => halfMd4(Buffer.from(text).toString("latin1"), seed) >>> 0;
  expect(of("a")).toBe(0x0a2fa3a0);
  expect(of("hello")).toBe(0xaf3d0524);
  expect(of("file-number-17")).toBe(0x27fb4494);
  expect(of("x".repeat(40))).toBe(0x3036c57a);
  expect(of("long".repeat(50))).toBe(0x2293eefe);
});

test("has the requested free space, in steps of 16 MiB", () => {
  const size = (used: number, free: number) =>
    imageBytes({ usedBytes: used * MIB, freeBytes: free * MIB, inodes: 10 }) / MIB;
  expect(size(100, 256)).toBe(368);
  expect(size(4_300, 1_024)).toBe(5_328);
});

test("an image with many empty files has enough groups for their inodes", () => {
  const bytes = imageBytes({
    freeBytes: 0,
    usedBytes: 0,
    inodes: 300_011,
  });
  const geometry = computeGeometry(bytes, 300_011);
  expect(geometry.inodesPerGroup).toBeLessThanOrEqual(32_768);
  expect(geometry.inodesPerGroup * geometry.groups).toBeGreaterThan(300_011 * 1.2);
  expect(geometry.inodeTableBlocks * 16).toBe(geometry.inodesPerGroup);
});

test("superblock copies are in groups 0, 1 and the powers of 3, 5 and 7", () => {
  const groups = Array.from({ length: 130 }, (_, group) => group).filter(hasSuperblock);
  expect(groups).toEqual([0, 1, 3, 5, 7, 9, 25, 27, 49, 81, 125]);
});
