import { describe, expect, it } from "vitest";
import { backoffMs } from "../../../../src/domain/index.ts";

describe("backoffMs", () => {
  it("doubles the first pause with each failure, up to the limit", () => {
    const pauses = [1, 2, 3, 4, 5, 6].map((n) => backoffMs({ firstMs: 100, maxMs: 1_000 }, n));
    expect(pauses).toEqual([100, 200, 400, 800, 1_000, 1_000]);
  });

  it("returns a finite pause after any number of failures", () => {
    expect(backoffMs({ firstMs: 100, maxMs: 1_000 }, 5_000)).toBe(1_000);
    expect(backoffMs({ firstMs: 0, maxMs: 1_000 }, 5_000)).toBe(0);
  });
});
