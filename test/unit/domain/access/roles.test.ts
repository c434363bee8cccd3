/** Tests what roles include, and which templates and sandboxes a caller may use. */
import { describe, expect, it, test } from "vitest";
import {
  assertMayRun,
  auditTime,
  matchesPattern,
  mayWorkIn,
  reaches,
  type Caller,
} from "../../../../src/domain/index.ts";

test("a role includes those before it, and no role includes nothing", () => {
  expect([reaches("write", "use"), reaches("use", "write"), reaches("admin", "admin")]).toEqual([
    true,
    false,
    true,
  ]);
  expect(reaches(undefined, "read")).toBe(false);
});

test.each([
  ["web", "web", true],
  ["web", "web2", false],
  ["*", "", true],
  ["python-*", "python-3.12", true],
  ["python-*", "my-python-3", false],
  ["*-prod", "web-prod", true],
  ["a*b*c", "a-b-b-c", true],
  ["a*b*c", "a-c-b", false],
  ["ab*ba", "aba", false],
  ["a.c", "abc", false],
  [`${"*a".repeat(40)}b`, "a".repeat(200), false],
])("the pattern %s for %s: %s", (pattern, text, expected) => {
  expect(matchesPattern(pattern, text)).toBe(expected);
});

describe("a caller with the role use", () => {
  const caller: Caller = {
    actor: "token:ci",
    role: "use",
    token_id: "1",
    templates: ["web", "py-*"],
  };

  const named =
    (...names: string[]) =>
    () =>
      ({ kind: "template", names }) as const;

  it("may run templates that match by any of their names", () => {
    expect(() => assertMayRun(caller, named("tpl-1", "py-3"))).not.toThrow();
    expect(() => assertMayRun(caller, named("tpl-1", "db"))).toThrow(
      "token:ci may run web, py-*, not tpl-1",
    );
    expect(() => assertMayRun({ ...caller, templates: undefined }, named("web"))).toThrow(
      "may run no template",
    );
    expect(() => assertMayRun({ ...caller, role: "write" }, named("db"))).not.toThrow();
  });

  it("may work in the sandboxes that its token has started", () => {
    expect(mayWorkIn(caller, { token_id: "1" })).toBe(true);
    expect([mayWorkIn(caller, {}), mayWorkIn(caller, { token_id: "2" })]).toEqual([false, false]);
    expect(mayWorkIn({ actor: "x", role: "use" }, {})).toBe(false);
    expect(mayWorkIn({ actor: "socket", role: "admin" }, {})).toBe(true);
  });
});

test("times of searches are ages or dates", () => {
  const now = Date.parse("2026-03-02T10:00:00Z");
  expect(auditTime("2h", now, "since")).toBe("2026-03-02T08:00:00.000Z");
  expect(auditTime("1h30m", now, "since")).toBe("2026-03-02T08:30:00.000Z");
  expect(auditTime("7305d", now, "since")).toBe("2006-03-02T10:00:00.000Z");
  expect(auditTime("2026", now, "since")).toBe("2026-01-01T00:00:00.000Z");
  expect(auditTime("2026-03-01T00:00:00+02:00", now, "since")).toBe("2026-02-28T22:00:00.000Z");
  for (const wrong of ["", "soon", "2x", "-1h", "999999999d"]) {
    expect(() => auditTime(wrong, now, "since")).toThrow("must be an age");
  }
});
