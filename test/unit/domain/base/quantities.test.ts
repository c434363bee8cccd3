import { describe, expect, test } from "vitest";
import {
  durationProblem,
  nearest,
  normalizeFromImage,
  parseDurationMs,
  parseMemoryMib,
  parseSizeBytes,
  storedSize,
} from "../../../../src/domain/index.ts";

const MIB = 1024 ** 2;

describe("a size", () => {
  test.each([
    ["1g", 1_024 * MIB],
    ["1gb", 1_024 * MIB],
    ["1GiB", 1_024 * MIB],
    ["1.5G", 1_536 * MIB],
    ["512m", 512 * MIB],
    ["512 MB", 512 * MIB],
    ["64k", 65_536],
    ["100b", 100],
    ["2", 2_048 * MIB],
    ["20Gi", 20_480 * MIB],
    ["1,5g", undefined],
    ["g", undefined],
    ["-1g", undefined],
    ["0g", undefined],
    ["1gg", undefined],
  ])("%s is %s bytes", (text, bytes) => {
    expect(parseSizeBytes(text)).toBe(bytes);
  });

  test("has the unit of its field if it has none itself", () => {
    expect(parseSizeBytes("512", MIB)).toBe(512 * MIB);
    expect(parseMemoryMib(String(512 * MIB))).toBe(512);
    expect(parseMemoryMib("2g")).toBe(2_048);
  });

  test("is stored in a form that all readers know; known forms stay as they are", () => {
    const stored = ["1g", "1.5gb", "512m", "1tib", "100b"].map(storedSize);
    expect(stored).toEqual(["1Gi", "1536Mi", "512Mi", "1Ti", "1Ki"]);
    const known = ["1Gi", "20G", "20", "1.5GB", "2048Mi", "what"];
    expect(known.map(storedSize)).toEqual(known);
  });

  test("gives requests that differ only in its form the same template", () => {
    const request = (size: string, mem: string) =>
      normalizeFromImage({
        source_image_ref: "app",
        writable_layer_size: size,
        container_overrides: { resources: { mem } },
      });
    expect(request("1g", "512m")).toEqual(request("1Gi", "512Mi"));
  });
});

describe("a duration", () => {
  test.each([
    ["90s", 90_000],
    ["5m", 300_000],
    ["5min", 300_000],
    ["1h30m", 5_400_000],
    ["1h 30m", 5_400_000],
    ["1.5h", 5_400_000],
    ["500ms", 500],
    ["7d", 604_800_000],
    ["1w", 604_800_000],
    ["1H", 3_600_000],
    ["2 hours", 7_200_000],
    ["1 Day 12 hrs", 129_600_000],
    ["30 seconds", 30_000],
    ["10 MINS", 600_000],
    ["1y", 31_536_000_000],
    ["1 month", undefined],
    ["1h 2 moments", undefined],
    ["0", 0],
    ["0s", 0],
    ["30", undefined],
    ["5M", undefined],
    ["h", undefined],
    ["-5m", undefined],
    ["100000d", undefined],
  ])("%s is %s ms", (text, ms) => {
    expect(parseDurationMs(text)).toBe(ms);
  });

  test("is refused with its own reason when it is too long", () => {
    const reasons = ["36500d", "11 years", "9999999999", "soon"].map((text) =>
      durationProblem(text, "is no duration", 1_000),
    );
    const tooLong = "must be at most ten years (3650d)";
    expect(reasons).toEqual([tooLong, tooLong, tooLong, "is no duration"]);
    expect(parseDurationMs("3650d")).toBe(315_360_000_000);
  });

  test("without a unit has that of its field", () => {
    expect(parseDurationMs("90", 1_000)).toBe(90_000);
    expect(parseDurationMs("2m", 1_000)).toBe(120_000);
  });
});

test("a mistyped name is recognised, another one is not", () => {
  const names = ["image", "labels", "env"];
  expect(nearest("imge", names)).toBe("image");
  expect(nearest("lable", names)).toBe("labels");
  expect(nearest("xyz", names)).toBeUndefined();
});
