import { expect, test } from "vitest";
import { formatBytes } from "../../../../src/domain/index.ts";

test.each([
  [0, "0 B"],
  [1_023, "1023 B"],
  [1_024, "1.0 KiB"],
  [1.5 * 1_024 ** 3, "1.5 GiB"],
  [2_048 * 1_024 ** 5, "2048.0 PiB"],
])("%d bytes are formatted as %s", (bytes, text) => {
  expect(formatBytes(bytes)).toBe(text);
});
