import { describe, expect, test } from "vitest";
import {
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
