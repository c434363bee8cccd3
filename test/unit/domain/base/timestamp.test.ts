import { expect, test } from "vitest";
import { timestampNow } from "../../../../src/domain/index.ts";

test("a timestamp is the clock's time in UTC, with milliseconds", () => {
  const clock = { now: () => Date.parse("2026-03-02T10:00:00+02:00") };
  expect(timestampNow(clock)).toBe("2026-03-02T08:00:00.000Z");
});
