/** Tests tags, names and labels over a catalog in memory, through their services. */
import { randomUUID } from "node:crypto";
import { beforeEach, describe, expect, it } from "vitest";
import {
  createTemplateReads,
  type TemplateReadDeps,
  type TemplateReads,
} from "../../../../../src/daemon/control/templates/template-reads.ts";
import type { Records } from "../../../../../src/daemon/control/records/records.ts";
import {
  claimTemplateName,
  createTagService,
  createTemplateEdits,
  dropForgottenTags,
} from "../../../../../src/daemon/control/templates/tags.ts";
import {
  toCapabilities,
  type CallContext,
  type JobRecord,
  type TagService,
  type TagRecord,
  type TemplateRecord,
} from "../../../../../src/domain/index.ts";
import { openCatalog } from "../../../../../src/storage/index.ts";
import { memoryRecords } from "../../../../support/records.ts";
import {
  manualClock,
  memoryDatabase,
  realClock,
  recordedLog,
  templateValue,
} from "../../../../support/storage.ts";

const me = { requestId: "r1", actor: "me" };
let records: Records;
let templates: TemplateReads;
let tags: TagService;
let edits: ReturnType<typeof createTemplateEdits>;
/** Called before each change of a record, so that a test can do something in between. */
let between: (kind: string) => Promise<void> | void;

beforeEach(async () => {
  between = () => undefined;
  const catalog = await openCatalog({
    dir: "unused",
    log: recordedLog(),
    clock: realClock,
    openDatabase: async () => memoryDatabase(),
  });
  records = memoryRecords(catalog, (kind) => between(kind));
  const random = { uuid: randomUUID, bytes: (length: number) => new Uint8Array(length) };
  templates = createTemplateReads({
    catalog,
    records,
    random,
    isolateGuests: true,
    driver: { name: "qemu", capabilities: toCapabilities(["isolation"]) },
    nodes: { self: "a", onChange: () => () => undefined },
  } as unknown as TemplateReadDeps);
  const deps = { catalog, records, templates, random, clock: manualClock() };
  tags = createTagService(deps);
  edits = createTemplateEdits(deps);
  for (const id of ["tpl-1", "tpl-2", "tpl-3"]) await put(id);
});

const put = (id: string, change: Partial<TemplateRecord> = {}) =>
  records.update("template", id, () => ({ ...templateValue(id), ...change }));
const remove = async (id: string) => {
  await records.update("template", id, () => null);
  await dropForgottenTags(records);
};
const promote = (template_id: string, expected?: string | null) =>
  tags.promote(
    "web",
    { template_id, ...(expected === undefined ? {} : { expected_template_id: expected }) },
    me,
  );
const named = (id: string) => templates.get(id).display_name;

describe("a tag", () => {
  it("can be used wherever a template id can", async () => {
    await promote("tpl-1");
    expect(templates.get("web").template_id).toBe("tpl-1");
    expect(templates.storedRequest("web")).toMatchObject({ template_id: "tpl-1" });
    const before = templates.resolveRevision();
    await promote("tpl-2");
    expect(templates.get("web").template_id).toBe("tpl-2");
    // Cached results of an earlier lookup are outdated now.
    expect(templates.resolveRevision()).toBeGreaterThan(before);
  });

  it("accepts only one of two concurrent promotes that expect the same template", async () => {
    await promote("tpl-1", null);
    const both = await Promise.allSettled([promote("tpl-2", "tpl-1"), promote("tpl-3", "tpl-1")]);
    const won = both.flatMap((one) => (one.status === "fulfilled" ? [one.value] : []));
    expect(won).toHaveLength(1);
    expect(both.find((one) => one.status === "rejected")).toMatchObject({
      reason: { code: "tag_moved" },
    });
    expect(tags.get("web").template_id).toBe(won[0]?.template_id);
  });

  it("can be given in place of a template id, also as the expected one", async () => {
    await promote("tpl-1");
    await tags.promote("prod", { template_id: "web" }, me);
    expect(tags.get("prod").template_id).toBe("tpl-1");
    await promote("tpl-2", "prod");
    expect(tags.get("web").template_id).toBe("tpl-2");
  });

  it("cannot be moved to a template that is not ready", async () => {
    await put("tpl-2", { status: "FAILED" });
    await expect(promote("tpl-2")).rejects.toMatchObject({ code: "template_has_no_ready_replica" });
    await expect(promote("tpl-9")).rejects.toMatchObject({ code: "template_not_found" });
    // Another node deletes the template during the request.
    between = async () => {
      between = () => undefined;
      await put("tpl-3", { status: "DELETING" });
    };
    await expect(promote("tpl-3")).rejects.toMatchObject({ code: "template_has_no_ready_replica" });
    await expect(tags.promote("Not Good", { template_id: "tpl-1" }, me)).rejects.toMatchObject({
      code: "invalid_request",
    });
    expect(tags.list().items).toEqual([]);
  });

  it("returns to its template when the new template is deleted during the move", async () => {
    await promote("tpl-1");
    between = async (kind) => {
      if (kind !== "tag") return;
      between = () => undefined;
      await remove("tpl-2");
    };
    await expect(promote("tpl-2")).rejects.toMatchObject({ code: "template_has_no_ready_replica" });
    expect(tags.get("web").history.map(({ template_id }) => template_id)).toEqual(["tpl-1"]);
  });

  it("counts as new once its template is deleted", async () => {
    await promote("tpl-1");
    await promote("tpl-2");
    await remove("tpl-2");
    expect((await promote("tpl-3", null)).template_id).toBe("tpl-3");
  });

  const promoteAll = async (name = "web") => {
    for (const template_id of ["tpl-1", "tpl-2", "tpl-3"])
      await tags.promote(name, { template_id }, me);
  };
  const rollBack = async (context: CallContext = me) =>
    (await tags.rollback("web", {}, context)).template_id;

  it("goes further back with each rollback, and forward only by a promotion", async () => {
    await promoteAll();
    expect([await rollBack(), await rollBack()]).toEqual(["tpl-2", "tpl-1"]);
    await expect(rollBack()).rejects.toMatchObject({
      code: "tag_has_no_history",
      message:
        "tag web has no earlier template to return to from tpl-1: " +
        "2 templates were withdrawn by a rollback",
    });
    await promote("tpl-3");
    expect(await rollBack()).toBe("tpl-1");
  });

  it("skips deleted templates in a rollback, but stops at a failed template", async () => {
    await promoteAll();
    await put("tpl-2", { status: "FAILED" });
    await expect(rollBack()).rejects.toThrow("template tpl-2 is FAILED");
    await remove("tpl-2");
    expect(await rollBack()).toBe("tpl-1");
    await promote("tpl-3");
    await remove("tpl-1");
    await expect(rollBack()).rejects.toThrow(
      "from tpl-3: tpl-1 was deleted or no longer shared, and tpl-2 was withdrawn by a rollback",
    );
  });

  it("of a project skips a template that is no longer shared", async () => {
    for (const id of ["tpl-1", "tpl-2", "tpl-3"]) await put(id, { shared: true });
    await promoteAll("shop/web");
    await edits.share("tpl-2", false, me);
    expect((await tags.rollback("shop/web", {}, me)).template_id).toBe("tpl-1");
  });

  it("goes back once for concurrent rollbacks", async () => {
    await promoteAll();
    const both = await Promise.allSettled([rollBack(), rollBack()]);
    expect(both).toMatchObject([{ value: "tpl-2" }, { reason: { code: "tag_moved" } }]);
  });

  it("goes back once for a repeated request, also if the tag has moved meanwhile", async () => {
    await promoteAll();
    const repeated = { ...me, idempotencyKey: "key" };
    expect([await rollBack(repeated), await rollBack(repeated)]).toEqual(["tpl-2", "tpl-2"]);
    await promote("tpl-3");
    expect(await rollBack(repeated)).toBe("tpl-3");
  });

  it("reports a deleted template, can be rolled back, and goes with its last one", async () => {
    await promote("tpl-1");
    await promote("tpl-2");
    await remove("tpl-2");
    expect(() => templates.get("web")).toThrow("tag web points to tpl-2, which is gone");
    expect(tags.list().items).toEqual([]);
    await tags.rollback("web", {}, me);
    expect(templates.get("web").template_id).toBe("tpl-1");
    await remove("tpl-1");
    expect(() => tags.get("web")).toThrow(expect.objectContaining({ code: "tag_not_found" }));
  });

  it("is removed with the last template of its history, wherever it points", async () => {
    await promote("tpl-1");
    await promote("tpl-2");
    await remove("tpl-2");
    await remove("tpl-1");
    expect(() => tags.get("web")).toThrow(expect.objectContaining({ code: "tag_not_found" }));
  });

  it("is kept while a quorum has one of its templates that is not known here yet", async () => {
    await promote("tpl-1");
    await promote("tpl-2");
    await records.update("template", "tpl-1", () => null);
    const behind: Records = {
      ...records,
      list: (kind) => records.list(kind),
      update: (kind, id, change) => records.update(kind, id, change),
      get: (kind, id) => (id === "tpl-2" ? undefined : records.get(kind, id)),
    };
    await dropForgottenTags(behind);
    expect(tags.get("web").template_id).toBe("tpl-2");
  });

  it("can be deleted without its template", async () => {
    await promote("tpl-1");
    await tags.delete("web", me);
    expect(templates.get("tpl-1").status).toBe("READY");
    expect(() => templates.get("web")).toThrow(
      expect.objectContaining({ code: "template_not_found" }),
    );
    await expect(tags.delete("web", me)).rejects.toMatchObject({ code: "tag_not_found" });
  });

  it("is listed by name, in pages", async () => {
    for (const name of ["c", "a", "b"]) await tags.promote(name, { template_id: "tpl-1" }, me);
    const first = tags.list({ limit: 2 });
    expect(first.items.map(({ name }) => name)).toEqual(["a", "b"]);
    const rest = tags.list({ limit: 2, next_token: first.next_token ?? "" });
    expect(rest).toMatchObject({ items: [{ name: "c" }] });
    expect(rest.next_token).toBeUndefined();
  });
});

describe("a display name", () => {
  /** Claims the template's name as a job does when its template becomes READY. */
  const built = async (id: string, created_at: string, operation = "CREATE") => {
    const template = await put(id, { display_name: "web", status: "PENDING" });
    const job = { job_id: `job-${id}`, operation, created_at } as JobRecord;
    const warning = template && (await claimTemplateName(records, job, template, created_at));
    await put(id, { display_name: "web" });
    return warning;
  };

  it("moves to the build that was requested last, and can be rolled back", async () => {
    expect(await built("tpl-1", "2026-01-01T00:01:00Z")).toBe("");
    expect(await built("tpl-3", "2026-01-01T00:03:00Z")).toBe("");
    expect(await built("tpl-2", "2026-01-01T00:02:00Z")).toBe("the name web stays with tpl-3");
    expect(templates.get("web").template_id).toBe("tpl-3");
    expect([named("tpl-1"), named("tpl-2"), named("tpl-3")]).toEqual(["", "", "web"]);
    await tags.rollback("web", {}, me);
    expect([named("tpl-1"), named("tpl-3")]).toEqual(["web", ""]);
    // A redo of either template does not move the name.
    await built("tpl-3", "2027-01-01T00:00:00Z", "REDO");
    expect(templates.get("web").template_id).toBe("tpl-1");
  });

  it("is free again when its template is deleted", async () => {
    await built("tpl-1", "2026-01-01T00:01:00Z");
    await remove("tpl-1");
    expect((await edits.rename("tpl-2", "web", me)).display_name).toBe("web");
  });

  it("is refused when another template has it", async () => {
    await built("tpl-1", "2026-01-01T00:01:00Z");
    await expect(edits.rename("tpl-2", "web", me)).rejects.toMatchObject({
      code: "name_taken",
      meta: { template_id: "tpl-1" },
    });
    // This template comes from a catalog that is older than name records.
    await put("tpl-3", { display_name: "old" });
    expect(templates.get("old").template_id).toBe("tpl-3");
    await expect(edits.rename("tpl-2", "old", me)).rejects.toMatchObject({
      code: "name_taken",
    });
  });

  it("goes to one of two concurrent renames", async () => {
    const both = await Promise.allSettled([
      edits.rename("tpl-1", "web", me),
      edits.rename("tpl-2", "web", me),
    ]);
    expect(both.map(({ status }) => status).sort()).toEqual(["fulfilled", "rejected"]);
    expect([named("tpl-1"), named("tpl-2")].sort()).toEqual(["", "web"]);
  });

  it("is the template's only name after two concurrent renames of that template", async () => {
    await Promise.all(["one", "two"].map((name) => edits.rename("tpl-1", name, me)));
    expect(tags.list().items.map(({ name }) => name)).toEqual([named("tpl-1")]);
  });

  it("can be changed and removed, and does not return to an older build", async () => {
    await built("tpl-1", "2026-01-01T00:01:00Z");
    await built("tpl-2", "2026-01-01T00:02:00Z");
    await edits.rename("web", "www", me);
    expect(templates.get("www").template_id).toBe("tpl-2");
    expect(() => templates.get("web")).toThrow("not found");
    expect(named("tpl-1")).toBe("");
    expect((await edits.rename("www", "", me)).display_name).toBe("");
    expect(tags.list().items).toEqual<TagRecord[]>([]);
    await expect(edits.rename("tpl-1", "No", me)).rejects.toMatchObject({
      code: "invalid_request",
    });
  });

  it("of a snapshot is plain text and need not be unique", async () => {
    await put("snap-1", { kind: "snapshot", display_name: "web" });
    await put("snap-2", { kind: "snapshot", display_name: "web" });
    expect([named("snap-1"), named("snap-2")]).toEqual(["web", "web"]);
    expect(() => templates.get("web")).toThrow("not found");
    await built("tpl-1", "2026-01-01T00:01:00Z");
    expect(named("snap-1")).toBe("web");
  });
});

it("templates and snapshots can be protected, but not while they are being deleted", async () => {
  await put("snap-1", { kind: "snapshot" });
  for (const id of ["tpl-1", "snap-1"]) {
    expect((await edits.protect(id, true, me)).protected).toBe(true);
    expect((await edits.protect(id, false, me)).protected).toBe(false);
  }
  await put("tpl-1", { status: "DELETING" });
  await expect(edits.protect("tpl-1", true, me)).rejects.toMatchObject({
    code: "template_attempt_in_progress",
  });
});

it("a rendered request combines the input, the template and the guest settings", async () => {
  await put("tpl-1", {
    request: {
      template_id: "tpl-1",
      labels: { team: "a" },
      annotations: { "com.exposed_ports": "80:81" },
      cube_network_config: { allow_internet_access: true },
      containers: [{ command: ["/serve"], args: ["-v"], resources: { cpu: "500m", mem: "1Gi" } }],
    },
  });
  const labels = { mine: "b" };
  const rendered = templates.renderRequest("tpl-1", { labels });
  const { api_request, merged_request, host_request } = rendered;
  expect(api_request).toEqual({ labels, request_id: merged_request.request_id });
  expect(merged_request).toMatchObject({
    template_id: "tpl-1",
    labels: { team: "a", mine: "b" },
    containers: [{ command: ["/serve"] }],
  });
  expect(host_request).toEqual({
    command: ["/serve"],
    args: ["-v"],
    env: [],
    working_dir: "/",
    cpu_millis: 500,
    memory_mib: 1_024,
    exposed_ports: [80, 81],
    // The node's setting decides, whatever the request says.
    isolated: true,
  });
  expect(() => templates.renderRequest("none", {})).toThrow("not found");
});

it("renaming a snapshot does not take the name from a tag", async () => {
  await put("snap-1", { kind: "snapshot" });
  await promote("tpl-1");
  expect((await edits.rename("snap-1", "web", me)).display_name).toBe("web");
  expect(templates.get("web").template_id).toBe("tpl-1");
});

it("labels can be set, replaced and removed, but not while the template is deleted", async () => {
  await put("tpl-1", { labels: { team: "a", old: "x" } });
  const set = { labels: { query: "a=1&b=2", old: null } };
  expect((await edits.label("tpl-1", set, me)).labels).toEqual({
    team: "a",
    query: "a=1&b=2",
  });
  const ids = (label: string) =>
    templates.list({ label }).items.map(({ template_id }) => template_id);
  expect(ids("query=a=1&b=2")).toEqual(["tpl-1"]);
  expect(ids("query=a")).toEqual([]);
  const only = { labels: { team: "b" }, replace: true };
  expect((await edits.label("tpl-1", only, me)).labels).toEqual({ team: "b" });
  await put("tpl-1", { status: "DELETING" });
  await expect(edits.label("tpl-1", only, me)).rejects.toMatchObject({
    code: "template_attempt_in_progress",
  });
});
