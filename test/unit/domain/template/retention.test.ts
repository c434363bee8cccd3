import { describe, expect, it, test } from "vitest";
import {
  graceInForce,
  limitOfLine,
  lineKey,
  templateLine,
  planRetention,
  policyInForce,
  readRetention,
  type RetentionPolicy,
  type RetentionSight,
  type TagRecord,
  type TemplateRecord,
} from "../../../../src/domain/index.ts";
import { templateValue } from "../../../support/storage.ts";

const DAY_MS = 24 * 60 * 60_000;
const day = (n: number) => new Date(Date.UTC(2026, 0, n)).toISOString();
const NOW = Date.UTC(2026, 0, 31);

/** A template created on that day of January. */
const made = (n: number, change: Partial<TemplateRecord> = {}): TemplateRecord => ({
  ...templateValue(`tpl-${n}`),
  display_name: "web",
  created_at: day(n),
  updated_at: day(n),
  ...change,
});
const tag = (name: string, ...ids: string[]): TagRecord => ({
  name,
  template_id: ids.at(-1) ?? "",
  history: ids.map((id) => ({
    change_id: id,
    template_id: id,
    actor: "me",
    at: day(1),
    asked_at: day(1),
  })),
  created_at: day(1),
  updated_at: day(1),
});
/** The tag prod after a rollback from the last of these templates. */
const rolledBack = (...ids: string[]): TagRecord => {
  const { history, ...rest } = tag("prod", ...ids, ids.at(-2)!);
  return { ...rest, history: history.with(-1, { ...history.at(-1)!, rollback: true }) };
};
const plan = (
  policy: Partial<RetentionPolicy>,
  templates: readonly TemplateRecord[],
  sight: Partial<RetentionSight> = {},
) => {
  const whole = { keep_last: 0, unused_ttl_ms: 0, ...policy };
  const seen = {
    templates,
    tags: [],
    findTemplate: (id: string) => templates.find(({ template_id }) => template_id === id),
    use: () => ({ count: 0, lastUsedAt: "" }),
    hasActiveJob: () => false,
    now: NOW,
    ...sight,
  };
  const limits = [...Map.groupBy(templates, lineKey)].map(
    ([key, line]) => [key, limitOfLine(whole, line, seen.now) ?? ""] as const,
  );
  return planRetention(whole, seen, new Map(limits));
};
const going = (items: ReturnType<typeof plan>) =>
  items.filter(({ kept_by }) => kept_by === "").map(({ template_id }) => template_id);

describe("keeping the last templates", () => {
  it("selects those replaced by newer ones of the same line, oldest first", () => {
    const templates = [made(3), made(1), made(4), made(2)];
    expect(going(plan({ keep_last: 2 }, templates))).toEqual(["tpl-1", "tpl-2"]);
    expect(going(plan({ keep_last: 4 }, templates))).toEqual([]);
    expect(going(plan({}, templates))).toEqual([]);
  });

  it("counts only usable templates; older failed ones are selected as well", () => {
    const failed = { status: "FAILED" } as const;
    const templates = [made(1, failed), made(2), made(3, failed), made(4), made(5, failed)];
    expect(going(plan({ keep_last: 2 }, templates))).toEqual(["tpl-1"]);
    expect(going(plan({ keep_last: 1 }, templates))).toEqual(["tpl-1", "tpl-2", "tpl-3"]);
    expect(going(plan({ keep_last: 1 }, [made(1, failed), made(2, failed)]))).toEqual([]);
  });

  it("separates names and images, and ignores snapshots and unfinished templates", () => {
    const image = (n: number, image_info: string) => made(n, { display_name: "", image_info });
    const templates = [
      image(1, "r.example:5000/web:1@sha256:aa"),
      image(2, "r.example:5000/web:2@sha256:bb"),
      image(3, "r.example:5000/other:1"),
      made(4, { display_name: "r" }),
      made(5, { display_name: "", image_info: "" }),
      made(6, { display_name: "", image_info: "" }),
      made(7, { kind: "snapshot" }),
      made(8),
      made(9, { status: "PENDING" }),
      made(10, { status: "DELETING" }),
    ];
    expect(going(plan({ keep_last: 1 }, templates))).toEqual(["tpl-1"]);
    expect(templateLine(templates[0]!)).toBe("r.example:5000/web");
    expect(templateLine({ image_info: "r.example:5000/web" })).toBe("r.example:5000/web");
  });
});

describe("unused templates", () => {
  it("are selected when they were neither used nor changed for the given time", () => {
    const templates = [made(1), made(2), made(3, { updated_at: day(29) })];
    const use = (id: string) => ({ count: 0, lastUsedAt: id === "tpl-2" ? day(28) : "" });
    const items = plan({ unused_ttl_ms: 5 * DAY_MS }, templates, { use });
    expect(items).toMatchObject([{ template_id: "tpl-1", reason: "unused", last_used_at: "" }]);
    expect(going(plan({ unused_ttl_ms: 1 * DAY_MS }, templates, { use }))).toEqual([
      "tpl-1",
      "tpl-2",
      "tpl-3",
    ]);
  });
});

describe("times that only a wrong clock can produce", () => {
  const unused = { unused_ttl_ms: 5 * DAY_MS };
  const EPOCH = "1970-01-01T00:00:10.000Z";
  const LATER = "2099-01-01T00:00:00.000Z";
  const usedAt = (lastUsedAt: string, ...saidAt: string[]) => ({
    use: () => ({ count: 0, lastUsedAt, ...(saidAt.length === 0 ? {} : { saidAt }) }),
  });

  test.each<[string, Partial<TemplateRecord>, Partial<RetentionSight>]>([
    ["made in 1970", { created_at: EPOCH, updated_at: EPOCH }, {}],
    ["made in the future", { created_at: LATER, updated_at: LATER }, {}],
    ["changed before it was made", { created_at: day(9), updated_at: day(1) }, {}],
    ["used before it was made", { created_at: day(9), updated_at: day(9) }, usedAt(day(1))],
    ["used in the future", {}, usedAt(LATER)],
    ["used in 1970, as one of two nodes says", {}, usedAt(day(2), day(2), EPOCH)],
    ["no time at all", { updated_at: "" }, {}],
    ["seen by a node whose clock was never set", {}, { now: 10_000 }],
  ])("keep the template: %s", (_name, change, sight) => {
    const items = plan(unused, [made(1, change)], sight);
    expect(items).toMatchObject([
      { kept_by: "its last use is unknown, because a clock was wrong" },
    ]);
  });

  it("neither replace another template nor let it be replaced", () => {
    const wrong = [made(1, { created_at: EPOCH }), made(2, { created_at: LATER })];
    expect(plan({ keep_last: 1 }, [...wrong, made(8)])).toEqual([]);
    expect(going(plan({ keep_last: 1 }, [...wrong, made(8), made(9)]))).toEqual(["tpl-8"]);
  });

  it("do not include those of members whose clocks are slightly ahead", () => {
    const ahead = new Date(NOW + 60_000).toISOString();
    expect(plan(unused, [made(1)], usedAt(ahead))).toEqual([]);
  });
});

describe("selected templates that stay, and why", () => {
  const policy = { keep_last: 1 };
  test.each<[string, Partial<TemplateRecord>, Partial<RetentionSight>]>([
    ["protected", { protected: true }, {}],
    ["protected", { retain: true }, {}],
    ["tag prod", {}, { tags: [tag("prod", "tpl-1")] }],
    ["a rollback of tag prod needs it", {}, { tags: [tag("prod", "tpl-1", "tpl-2")] }],
    ["in use by 2 sandboxes", {}, { use: () => ({ count: 2, lastUsedAt: "" }) }],
    ["a job is working on it", {}, { hasActiveJob: (id) => id === "tpl-1" }],
    ["a rollback of tag prod needs it", {}, { tags: [tag("prod", "tpl-1", "tpl-gone", "tpl-9")] }],
    ["a rollback of tag prod needs it", {}, { tags: [rolledBack("tpl-1", "tpl-2", "tpl-9")] }],
    ["", {}, { tags: [rolledBack("tpl-9", "tpl-1")] }],
    ["", {}, { tags: [tag("prod", "tpl-1", "tpl-9", "tpl-3")] }],
  ])("%s", (why, change, sight) => {
    const items = plan(policy, [made(1, change), made(9)], sight);
    expect(items.map(({ template_id, kept_by }) => [template_id, kept_by])).toEqual([
      ["tpl-1", why],
    ]);
  });
});

test("a node's rule is read from the field that its release uses", () => {
  const rule = { keep_last: 2, unused_ttl_ms: 10, grace_ms: 5 };
  const retention = { keep_last: 2, unused_ttl_ms: 10 };
  expect(readRetention({ retention_rule: rule })).toEqual({ retention });
  expect(readRetention({ retention })).toEqual({ retention });
  expect(readRetention({ retention_rule: { ...rule, keep_last: 0, unused_ttl_ms: 0 } })).toEqual(
    {},
  );
  // An older release only reads `retention`, finds none, and deletes nothing.
  expect(policyInForce([{ retention }, { retention_rule: rule } as never]).keep_last).toBe(0);
  expect(graceInForce([{ retention_rule: rule }, {}])).toBe(5);
});

test("the rule in force has the limits that every node has, with the most lenient values", () => {
  const node = (keep_last: number, unused_ttl_ms: number) => ({
    retention: { keep_last, unused_ttl_ms },
  });
  expect(policyInForce([node(2, 10), node(5, 7)])).toEqual({ keep_last: 5, unused_ttl_ms: 10 });
  expect(policyInForce([node(2, 0), node(5, 7)])).toEqual({ keep_last: 5, unused_ttl_ms: 0 });
  expect(policyInForce([node(2, 10), {}])).toEqual({ keep_last: 0, unused_ttl_ms: 0 });
  expect(policyInForce([])).toEqual({ keep_last: 0, unused_ttl_ms: 0 });
});
