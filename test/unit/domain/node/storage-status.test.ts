import { describe, expect, test } from "vitest";
import {
  STORAGE_TTL_SECONDS,
  assertGrowable,
  assertWritable,
  isDiskFull,
  needsRefresh,
  refusingStorage,
  storageFrom,
  storageMode,
  unknownStorage,
  usagePercent,
  type NodeStorage,
} from "../../../../src/domain/index.ts";

const NOW = 1_000_000;
const at = (usedOf100: number): NodeStorage =>
  storageFrom({ total_bytes: 100, used_bytes: usedOf100, volume_count: 1, snapshot_count: 1 }, NOW);
const refused = (work: () => void): unknown => {
  try {
    work();
    return undefined;
  } catch (error) {
    return error;
  }
};

describe("the measured status", () => {
  test("250 of 1000 is 25 %, 1500 of 1000 is 100 %, and 0 of 0 is 0 %", () => {
    expect(usagePercent(250, 1_000)).toBe(25);
    expect(usagePercent(1_500, 1_000)).toBe(100);
    expect(usagePercent(5, 0)).toBe(0);
  });
  test.each(["total_bytes", "used_bytes", "volume_count", "snapshot_count"])(
    "given %s is missing, then an error that names it",
    (name) => {
      const all = { total_bytes: 10, used_bytes: 5, volume_count: 1, snapshot_count: 1 };
      expect(() => storageFrom({ ...all, [name]: undefined }, NOW)).toThrow(name);
      expect(storageFrom(all, NOW)).toMatchObject({ usage_pct: 50, free_bytes: 5 });
    },
  );
});

describe("modes and what they allow", () => {
  test("each starts at its threshold", () => {
    expect([69, 70, 72, 84, 85, 86, 94, 95, 96].map((pct) => storageMode(pct))).toEqual([
      "healthy",
      ...["warn", "warn", "warn"],
      ...["reject", "reject", "reject"],
      ...["delete_only", "delete_only"],
    ]);
    expect(storageMode(50, { warn: 10, reject: 40, deleteOnly: 60 })).toBe("reject");
  });
  test("snapshots are allowed at 72 %, but not at 86 or 96 %", () => {
    expect(refused(() => assertWritable("a", at(72)))).toBeUndefined();
    for (const [pct, mode] of [
      [86, "reject"],
      [96, "delete_only"],
    ] as const) {
      const error = refused(() => assertWritable("a", at(pct)));
      expect(error).toMatchObject({
        code: "storage_not_writable",
        meta: { node_id: "a", storage_mode: mode },
      });
      expect(String(error)).toMatch(new RegExp(`node a .* ${mode} \\(${pct} % full\\)`));
    }
  });
  test("a disk that cannot be checked allows no snapshot, with the reason", () => {
    const error = refused(() => assertWritable("a", unknownStorage("io error", NOW, at(10))));
    expect(String(error)).toMatch(/unknown \(io error\)/);
    expect(refused(() => assertWritable("a", undefined))).toMatchObject({
      code: "storage_not_writable",
    });
  });
  test("builds and downloads are refused only in the mode delete_only", () => {
    expect(refused(() => assertGrowable("a", at(86)))).toBeUndefined();
    expect(refused(() => assertGrowable("a", unknownStorage("x", NOW)))).toBeUndefined();
    expect(refused(() => assertGrowable("a", at(96)))).toMatchObject({
      code: "storage_not_writable",
    });
  });
});

describe("limits other than free bytes", () => {
  const roomy = { total_bytes: 100, used_bytes: 5, volume_count: 1, snapshot_count: 1 };
  test("inodes count like bytes; the scarcer one decides", () => {
    const scarce = storageFrom({ ...roomy, inode_usage_pct: 90 }, NOW);
    expect(scarce).toMatchObject({ usage_pct: 5, inode_usage_pct: 90, mode: "reject" });
    expect(String(refused(() => assertWritable("a", scarce)))).toContain(
      "reject (90 % of its inodes in use)",
    );
  });
  test("a disk that accepts no file allows no build, with the reason", () => {
    const broken = refusingStorage(storageFrom(roomy, NOW), "EROFS", "it is read-only");
    expect(broken).toMatchObject({ usage_pct: 5, mode: "delete_only", write_error: "EROFS" });
    expect(String(refused(() => assertGrowable("a", broken)))).toContain("(it is read-only)");
    const later = unknownStorage("no answer", NOW, broken);
    expect(later).toMatchObject({ mode: "unknown", last_error: "no answer" });
    expect(later).not.toHaveProperty("write_error");
  });
  test("deleting files helps a full disk, but not a read-only one", () => {
    const storage = storageFrom(roomy, NOW);
    expect(isDiskFull(storage)).toBe(false);
    expect(isDiskFull(at(96))).toBe(true);
    expect(isDiskFull(refusingStorage(storage, "EDQUOT", "x"))).toBe(true);
    expect(isDiskFull(refusingStorage(storage, "EROFS", "x"))).toBe(false);
  });
});

test("an old or unknown status is measured again", () => {
  expect(needsRefresh(at(10), NOW + STORAGE_TTL_SECONDS)).toBe(false);
  expect(needsRefresh(at(10), NOW + STORAGE_TTL_SECONDS + 1)).toBe(true);
  expect(needsRefresh(unknownStorage("x", NOW), NOW)).toBe(true);
  expect(needsRefresh(undefined, NOW)).toBe(true);
});
