import { expect, test } from "vitest";
import { addCounters, periodStart, usageCsv } from "../../../../src/domain/index.ts";

const line = (project: string) =>
  usageCsv([{ project, period_start: "P", ...addCounters({ cpu_seconds: 1.5 }, {}) }]).split(
    "\r\n",
  )[1];

test.each(["007", "1e5", "2026-01", "mar-1", "june2026", "true", "=1+1", "+1", "-1", "@a", "\tx"])(
  "the name %j stays text in a spreadsheet",
  (name) => expect(line(name)).toBe(`"'${name}",P,0,1.5,0,0,0,0,0,0`),
);

test("other names stay as they are", () => {
  expect(
    ["acme", "marketing", "team-1", "", 'a"b,c'].map((name) => line(name)?.split(",P,")[0]),
  ).toEqual(['"acme"', '"marketing"', '"team-1"', '""', '"a""b,c"']);
});

test("a report without rows has its header, whose names have no quotes", () => {
  expect(usageCsv([])).toMatch(/^project,period_start,sandbox_seconds,[a-z_,]+\r\n$/);
});

test("periods begin in UTC", () => {
  const hour = "2026-03-31T23:00:00.000Z";
  expect(
    (["hour", "day", "month", "total"] as const).map((one) => periodStart(hour, one, "S")),
  ).toEqual([hour, "2026-03-31T00:00:00.000Z", "2026-03-01T00:00:00.000Z", "S"]);
});
