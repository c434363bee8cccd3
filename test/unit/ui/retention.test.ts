/**
 * Tests retention on the page: the rule in force, nodes that prevent one, and what is deleted and
 * why.
 */
import { describe, expect, test } from "vitest";
import { policyInForce } from "../../../src/domain/index.ts";
import {
  duesText,
  fateText,
  nodeRules,
  reasonText,
  retentionEffects,
  ruleText,
} from "../../../src/ui/models/retention.ts";
import { aGcReport, aRetentionReport } from "../../support/fake-http-service.ts";
import { openForm } from "../../support/ui-form.ts";
import { createUiApp } from "../../support/ui-site.ts";

const DAY = 86_400_000;
const HTML = { headers: { accept: "text/html" } };
const node = (node_id: string, keep_last = 0, unused_ttl_ms = 0) => ({
  node_id,
  ...(keep_last + unused_ttl_ms === 0 ? {} : { retention: { keep_last, unused_ttl_ms } }),
});

describe("the texts", () => {
  test("describe the rule", () => {
    expect(ruleText({ keep_last: 3, unused_ttl_ms: 30 * DAY })).toBe(
      "Of each line, the newest 3 usable templates stay; templates that were unused for 30 days are deleted.",
    );
    expect(ruleText({ keep_last: 0, unused_ttl_ms: 5_400_000 })).toContain("1 h 30 min");
    expect(ruleText({ keep_last: 0, unused_ttl_ms: 0 })).toMatch(/^No rule is in force/);
  });

  test("name the node that prevents a rule, and one whose stricter rule has no effect", () => {
    const nodes = [node("b", 2), node("a", 3, 30 * DAY), node("c", 3, 30 * DAY)];
    const rules = nodeRules(nodes, policyInForce(nodes));
    expect(rules.map((one) => [one.nodeId, one.holdsBack])).toEqual([
      ["a", false],
      ["b", true],
      ["c", false],
    ]);
    expect(rules[1]?.note).toBe(
      "prevents retention_unused_ttl, which is not set here; " +
        "retention_keep_last is stricter here, but the mildest setting counts",
    );
    expect(rules[0]?.note).toBe("");
    expect(rules[1]).toMatchObject({ keepLast: "2", unusedTtl: "not set" });
    expect(nodeRules([node("a")], policyInForce([node("a")]))[0]?.holdsBack).toBe(false);
  });

  test("say why each template is selected and what happens to it", () => {
    const report = aRetentionReport();
    const [old, kept] = report.items;
    expect([reasonText(old!, 0), fateText(old!)]).toEqual([
      "replaced by newer templates of web",
      "will be deleted",
    ]);
    expect([reasonText(kept!, 0), fateText(kept!)]).toEqual(["never used", "stays: tag prod"]);
    expect(fateText({ ...old!, error: "in use" })).toBe("stays: in use");
    const due_at = "2026-02-01T00:00:00.000Z";
    expect(fateText({ ...old!, due_at })).toBe("will be deleted 2026-02-01 00:00:00 UTC");
    expect(duesText({ ...report, grace_ms: DAY })).toMatch(
      /^1 template will be deleted 1 day after the announcement, if it is still due; 1 more/,
    );
    expect(duesText(report)).toBe(
      "1 template will be deleted at the next round; 1 more matches the rule but stays.",
    );
    expect(retentionEffects(report)[1]).toBe(
      "1 template will be deleted: web tpl-old. This cannot be undone.",
    );
  });
});

describe("the page", () => {
  test("shows the rule, its obstacles, where it is set, and what it would delete", async () => {
    const { app, service } = createUiApp();
    const page = await (await app.request("/ui/storage/retention", HTML)).text();
    expect(page).toContain("Of each line, the newest 2 usable templates stay.");
    expect(page).toContain("prevents retention_unused_ttl");
    expect(page).toContain("/etc/templatecenter/config.toml");
    expect(page).toContain("tpl-old");
    expect(page).toContain("stays: tag prod");
    expect(service.calls.map(({ argument }) => argument)).toEqual([{ dryRun: true, policy: {} }]);
  });

  test("shows of hundreds of templates first those that it would delete", async () => {
    const [old, kept] = aRetentionReport().items;
    const report = aRetentionReport({ items: [...Array.from({ length: 300 }, () => kept!), old!] });
    const { app } = createUiApp("full", undefined, () => ({
      retention: { apply: async () => report },
    }));
    const page = await (await app.request("/ui/storage/retention", HTML)).text();
    expect(page).toContain(">tpl-old<");
    expect(page.match(/>tpl-kept</g)).toHaveLength(249);
    expect(page).toContain("and 51 more");
  });

  test("names the errors of a tried rule, and offers no deletion by another rule", async () => {
    const { app } = createUiApp();
    const page = await (
      await app.request("/ui/storage/retention?keep_last=-1&unused_ttl=30", HTML)
    ).text();
    expect(page).toMatch(/must be a whole number[^]*must be a duration with its unit/i);
    expect(page).not.toContain("/retention/apply");
  });

  test("offers no deletion while the node is not in sync", async () => {
    const held = { in_touch: false, held_back: "there is no quorum" };
    const { app } = createUiApp("full", undefined, () => ({
      retention: { apply: async () => aRetentionReport(held) },
      artifacts: { collectGarbage: async () => aGcReport(held) },
    }));
    for (const [path, form] of [
      ["/ui/storage/retention", "/apply"],
      ["/ui/storage", "/collect"],
    ] as const) {
      const page = await (await app.request(path, HTML)).text();
      expect(page).toContain(held.held_back);
      expect(page).not.toContain(path + form);
      await expect(openForm(app, path + form)).rejects.toThrow("no form");
    }
  });

  test("a deletion that fails stays in the form, with its reason and the rule", async () => {
    const [old] = aRetentionReport().items;
    const report = aRetentionReport({ items: [{ ...old!, error: "tpl-old is in use" }] });
    const { app } = createUiApp("full", undefined, () => ({
      retention: { apply: async () => report },
    }));
    const form = await openForm(app, "/ui/storage/retention/apply");
    expect((await form.send({ csrf_token: "0".repeat(32) })).status).toBe(403);
    const response = await form.send({ unused_ttl: "30d" });
    expect(response.status).toBe(409);
    expect(await response.text()).toMatch(/1 deletion failed: tpl-old is in use[^]*value="30d"/);
  });
});
