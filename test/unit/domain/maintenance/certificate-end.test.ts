import { expect, test } from "vitest";
import { certificateFindings } from "../../../../src/domain/maintenance/findings.ts";

const NOW = Date.parse("2026-06-01T00:00:00Z");
const node = (name: string, end?: string) => ({ node_id: name, certificate_ends_at: end });

test("doctor warns two weeks before a certificate ends, and fails afterwards", () => {
  const found = certificateFindings(
    [
      node("plain"),
      node("good", "2026-06-16T00:00:00Z"),
      node("soon", "2026-06-14T12:00:00Z"),
      node("late", "2026-05-31T00:00:00Z"),
    ],
    NOW,
  );
  expect(found.map(({ result, detail }) => [result, detail.split(",")[0]])).toEqual([
    ["ok", "good: valid until 2026-06-16T00:00:00Z"],
    ["warn", "soon: ends in 13 days"],
    ["fail", "late: ended at 2026-05-31T00:00:00Z"],
  ]);
});
