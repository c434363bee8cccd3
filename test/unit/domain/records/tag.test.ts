import { describe, expect, it } from "vitest";
import {
  claimName,
  isForgotten,
  listRollbackSteps,
  ownsName,
  nameSchema,
  promoteTag,
  rollbackTag,
  type TagChange,
  type TagRecord,
} from "../../../../src/domain/index.ts";

let changes = 0;
const change = (more: Partial<TagChange> = {}): TagChange => ({
  name: "web",
  id: `change-${++changes}`,
  actor: "me",
  at: `2026-01-01T00:00:${String(changes % 60).padStart(2, "0")}Z`,
  ...more,
});
const pointing = (...ids: string[]): TagRecord | undefined =>
  ids.reduce<TagRecord | undefined>((tag, id) => promoteTag(tag, id, change()) ?? tag, undefined);

const exists = () => ({ kind: "template" }) as const;
const back = (tag: TagRecord | undefined, move = change()) => rollbackTag(tag, move, exists);

describe("a tag", () => {
  it("is created, moves, and records its targets with time and user", () => {
    const tag = pointing("tpl-1", "tpl-2");
    expect(tag).toMatchObject({ name: "web", template_id: "tpl-2" });
    expect(tag?.history.map(({ template_id }) => template_id)).toEqual(["tpl-1", "tpl-2"]);
    expect(tag?.history[1]).toMatchObject({ actor: "me", at: tag?.updated_at });
    expect(tag?.created_at).toBe(tag?.history[0]?.at);
  });

  it("that already points to the template is not changed", () => {
    expect(promoteTag(pointing("tpl-1"), "tpl-1", change())).toBeUndefined();
  });

  it("moves only from the expected template", () => {
    const tag = pointing("tpl-1");
    expect(promoteTag(tag, "tpl-2", change({ expected: "tpl-1" }))?.template_id).toBe("tpl-2");
    for (const expected of ["tpl-0", null]) {
      expect(() => promoteTag(tag, "tpl-2", change({ expected }))).toThrow(
        expect.objectContaining({
          code: "tag_moved",
          meta: { tag: "web", expected_template_id: expected, template_id: "tpl-1" },
        }),
      );
    }
    expect(promoteTag(undefined, "tpl-2", change({ expected: null }))?.template_id).toBe("tpl-2");
    expect(() => promoteTag(undefined, "tpl-2", change({ expected: "tpl-1" }))).toThrow(
      "there is no such tag",
    );
  });

  it("can have the same change applied twice", () => {
    const once = change({ expected: "tpl-1" });
    const tag = promoteTag(pointing("tpl-1"), "tpl-2", once);
    expect(promoteTag(tag, "tpl-2", once)).toBeUndefined();
    const withdrawal = change();
    const after = back(tag, withdrawal);
    expect(back(after, withdrawal)).toBeUndefined();
    // Also after other moves.
    expect(promoteTag(after, "tpl-2", once)).toBeUndefined();
    const later = promoteTag(after, "tpl-3", change());
    expect(back(later, withdrawal)).toBeUndefined();
    // An idempotency key may be used again on another day.
    expect(back(later, { ...withdrawal, at: "2026-01-03T00:00:00Z" })?.template_id).toBe("tpl-1");
  });

  it.each([
    ["a b c", "b a"],
    ["a b c <b", "a"],
    ["a b c <b <a", ""],
    ["a b <a c", "a"],
    ["a b <a b c", "b a"],
    ["z a b a", "b z"],
    // The rollback has skipped b, which a restore may have brought back.
    ["z a b c <a", "z"],
    // The promotion of a has left the history.
    ["b <a c <a", ""],
    // 0.5.0 undoes a rollback by another.
    ["z a b <a <b", "a z"],
    ["z a b <a <b <a", "z"],
  ])("with the promotions and <rollbacks %j goes back to %j", (moves, expected) => {
    const tag = pointing(...moves.split(" "))!;
    const history = tag.history.map((step) => ({
      ...step,
      template_id: step.template_id.replace("<", ""),
      rollback: step.template_id.startsWith("<"),
    }));
    const steps = listRollbackSteps({ ...tag, history });
    expect(steps.map(({ template_id }) => template_id).join(" ")).toBe(expected);
  });

  it("is rolled back only if it exists, and points to the expected template", () => {
    expect(() => back(undefined)).toThrow(expect.objectContaining({ code: "tag_not_found" }));
    expect(() => back(pointing("tpl-1", "tpl-2"), change({ expected: "tpl-1" }))).toThrow(
      expect.objectContaining({ code: "tag_moved" }),
    );
  });

  it("keeps fifty steps", () => {
    const tag = pointing(...Array.from({ length: 60 }, (_, index) => `tpl-${index % 2}`));
    expect(tag?.history).toHaveLength(50);
    expect(back(tag)?.template_id).toBe("tpl-0");
  });

  it("is deleted with the last template of its history", () => {
    const tag = pointing("tpl-1", "tpl-2");
    expect(tag && isForgotten(tag, (id) => id === "tpl-1")).toBe(false);
    expect(tag && isForgotten(tag, () => false)).toBe(true);
  });
});

describe("a display name", () => {
  const build = (requestedAt: string) => ({
    ...change({ at: "2026-01-01T01:00:00Z" }),
    requestedAt,
  });

  it("belongs to the build that was requested last, whichever ends last", () => {
    const newer = claimName(undefined, "tpl-2", build("2026-01-01T00:00:30Z"));
    expect(newer?.template_id).toBe("tpl-2");
    expect(claimName(newer, "tpl-1", build("2026-01-01T00:00:10Z"))).toBeUndefined();
    expect(claimName(newer, "tpl-3", build("2026-01-01T00:00:40Z"))?.template_id).toBe("tpl-3");
  });

  it("stays where a user moved it during the build", () => {
    const at = "2026-01-01T00:00:50Z";
    const moved = promoteTag(pointing("tpl-1"), "tpl-9", change({ at }));
    expect(claimName(moved, "tpl-2", build("2026-01-01T00:00:45Z"))).toBeUndefined();
  });

  it("is taken by a redo only if it is free", () => {
    const redo = build("2026-01-02T00:00:00Z");
    expect(claimName(pointing("tpl-1"), "tpl-2", redo, true)).toBeUndefined();
    expect(claimName(undefined, "tpl-2", redo, true)?.template_id).toBe("tpl-2");
  });

  it("does not return to a template that has lost it", () => {
    expect(ownsName(undefined, "tpl-1")).toBe(true);
    expect(ownsName(pointing("tpl-1"), "tpl-1")).toBe(true);
    expect(ownsName(pointing("tpl-1", "tpl-2"), "tpl-1")).toBe(false);
  });

  it.each(["", "Web", "-web", "a.b", "tpl-web", "snap-1", "x".repeat(65)])("is not %j", (name) => {
    expect(nameSchema.safeParse(name).success).toBe(false);
  });
});
