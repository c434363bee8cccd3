/**
 * Tests retention over a catalog in memory: which node does it, when, and what may happen
 * meanwhile.
 */
import { beforeEach, describe, expect, it } from "vitest";
import { PullChecks } from "../../../../../src/daemon/control/artifacts/pull-checks.ts";
import { renewSnapshot } from "../../../../../src/daemon/control/snapshots/snapshot-service.ts";
import type { RemoveOptions } from "../../../../../src/daemon/control/templates/deletions.ts";
import { planAll } from "../../../../../src/daemon/control/templates/retention-plan.ts";
import type { Records } from "../../../../../src/daemon/control/records/records.ts";
import {
  createRetention,
  type RetentionDeps,
} from "../../../../../src/daemon/control/templates/retention.ts";
import {
  AppError,
  portableTemplate,
  type ArtifactRecord,
  type NodeFact,
  type TagRecord,
  type TemplateRecord,
  timestampNow,
  type SuspensionState,
} from "../../../../../src/domain/index.ts";
import { openCatalog, type OpenedCatalog } from "../../../../../src/storage/index.ts";
import { anArtifact } from "../../../../support/fake-http-service.ts";
import { memoryRecords } from "../../../../support/records.ts";
import {
  manualClock,
  memoryDatabase,
  realClock,
  recordedLog,
  templateValue,
} from "../../../../support/storage.ts";
import { ProjectSuspensions } from "../../../../../src/daemon/control/records/project-suspensions.ts";

let catalog: OpenedCatalog;
let records: Records;
let nodes: NodeFact[];
let outOfTouch: string;
let clockWarning: string;
let registryFailure: AppError | undefined;
let clock: ReturnType<typeof testClock>;
/** Called when a deletion was requested but has claimed nothing yet. */
let between: (id: string) => Promise<void> | void;

const HOUR_MS = 3_600_000;
const MINUTE_MS = 60_000;
const node = (node_id: string, retention?: NodeFact["retention"], grace_ms = 24 * HOUR_MS) =>
  ({
    node_id,
    healthy: true,
    drained: false,
    retention,
    retention_rule: { keep_last: 0, unused_ttl_ms: 0, ...retention, grace_ms },
  }) as NodeFact;
const configured = { keep_last: 1, unused_ttl_ms: 0 };
const testClock = () => {
  const passed = { ms: 0, offsetMs: Date.UTC(2026, 0, 31) };
  return {
    ...manualClock(),
    passed,
    now: () => passed.offsetMs + passed.ms,
    monotonic: () => passed.ms,
  };
};

beforeEach(async () => {
  outOfTouch = "";
  clockWarning = "";
  registryFailure = undefined;
  clock = testClock();
  between = () => undefined;
  nodes = [node("a", configured)];
  catalog = await openCatalog({
    dir: "unused",
    log: recordedLog(),
    clock: realClock,
    openDatabase: async () => memoryDatabase(),
  });
  records = memoryRecords(catalog);
  for (const n of [1, 2, 3]) {
    const created_at = `2026-01-0${n}T00:00:00Z`;
    await records.update("template", `tpl-${n}`, () => ({
      ...templateValue(`tpl-${n}`),
      display_name: "web",
      created_at,
      updated_at: created_at,
    }));
  }
});

const deps = (self: string): RetentionDeps => ({
  catalog,
  records,
  nodes: { self, all: () => nodes, isMember: () => true },
  deletions: {
    async remove(template_id: string, { mayGo }: RemoveOptions) {
      await between(template_id);
      await records.update("template", template_id, (current) => {
        if (current !== undefined) mayGo?.(current);
        return null;
      });
      return { template_id };
    },
  },
  origins: { check: () => (registryFailure ? Promise.reject(registryFailure) : Promise.resolve()) },
  whyOutOfTouch: () => outOfTouch,
  clockWarning: () => clockWarning,
  clock,
  log: recordedLog(),
});
const retention = (self = "a") => createRetention(deps(self));
const left = () => [...records.list("template")].map(({ template_id }) => template_id).sort();
const tag = (template_id: string): TagRecord => ({
  name: "prod",
  template_id,
  history: [{ change_id: "1", template_id, actor: "me", at: "", asked_at: "" }],
  created_at: "",
  updated_at: "",
});

it("a dry run deletes nothing and accepts another policy", async () => {
  const report = await retention().apply({ dryRun: true, policy: { keep_last: 2 }, actor: "me" });
  expect(report).toMatchObject({
    dry_run: true,
    policy: { keep_last: 2, unused_ttl_ms: 0 },
    items: [{ template_id: "tpl-1", reason: "superseded", kept_by: "", deleted: false }],
  });
  expect(left()).toHaveLength(3);
});

/** Runs the daemon's passes, one per `step`, for `ms` milliseconds. */
const rounds = async (one: ReturnType<typeof retention>, ms: number, step = MINUTE_MS) => {
  for (let at = 0; at < ms; at += step) {
    clock.passed.ms += step;
    await one.pass();
  }
};
const findNotice = (id: string) => records.get("template", id)?.retention_notice;

describe("the automatic retention", () => {
  it.each([configured, { keep_last: 0, unused_ttl_ms: HOUR_MS }])(
    "keeps a suspended project's templates, and counts anew after the resume: %o",
    async (policy) => {
      nodes = [node("a", policy)];
      for (const id of left())
        await records.update("template", id, (one) => one && { ...one, project: "acme" });
      let project: SuspensionState = {};
      const projectSuspensions = new ProjectSuspensions({
        find: () => project,
        onChange: () => () => undefined,
      });
      const one = createRetention({ ...deps("a"), projectSuspensions });
      await rounds(one, 23 * HOUR_MS);
      project = { suspended: { at: timestampNow(clock), by: "me" } };
      await rounds(one, 2 * HOUR_MS);
      await one.apply({ dryRun: false, actor: "me" });
      project = { past_suspensions: { total_ms: 2 * HOUR_MS, ended_at: timestampNow(clock) } };
      await rounds(one, 24 * HOUR_MS + policy.unused_ttl_ms - MINUTE_MS);
      expect(left()).toHaveLength(3);
      await rounds(one, 5 * MINUTE_MS);
      expect(left()).toHaveLength(policy.keep_last);
    },
  );

  it("announces each deletion, and deletes after the grace period", async () => {
    const one = retention();
    await one.pass();
    const { items } = await one.apply({ dryRun: true, actor: "me" });
    expect(items).toMatchObject([
      { template_id: "tpl-1", announced_at: "2026-01-31T00:00:00.000Z" },
      { template_id: "tpl-2", due_at: "2026-02-01T00:00:00.000Z" },
    ]);
    await rounds(one, 24 * HOUR_MS - MINUTE_MS);
    expect(left()).toHaveLength(3);
    await rounds(one, MINUTE_MS);
    expect(left()).toEqual(["tpl-3"]);
  });

  it("does not change the template's updated_at", async () => {
    await retention().pass();
    expect(records.get("template", "tpl-1")?.updated_at).toBe("2026-01-01T00:00:00Z");
  });

  it("runs on one node, and only when every node is configured for it", async () => {
    nodes = [node("a", configured, 0), node("b", configured, 0), node("c", undefined, 0)];
    const all = ["a", "b", "c"].map((self) => ({ self, one: retention(self) }));
    const twice = async () => {
      for (const { one } of [...all, ...all]) await one.pass();
    };
    await twice();
    expect(left()).toHaveLength(3);
    nodes[2] = node("c", configured, 0);
    outOfTouch = "b holds other records";
    await twice();
    expect(left()).toHaveLength(3);
    outOfTouch = "";
    await twice();
    expect(left()).toEqual(["tpl-3"]);
  });

  it.each<[string, (one: ReturnType<typeof retention>) => Promise<void> | void]>([
    [
      "the policy changes",
      () => void (nodes = [node("a", { ...configured, unused_ttl_ms: 1e12 })]),
    ],
    ["the wall clock jumps ahead", () => void (clock.passed.offsetMs += 2 * HOUR_MS)],
    ["the wall clock jumps back", () => void (clock.passed.offsetMs -= 2 * HOUR_MS)],
    [
      "clocks of members differ for a while",
      async (one) => {
        clockWarning = "the clocks of a and b differ";
        await rounds(one, MINUTE_MS);
        clockWarning = "";
      },
    ],
    [
      "it is tagged for a while",
      async (one) => {
        await records.update("tag", "prod", () => tag("tpl-1"));
        await rounds(one, MINUTE_MS);
        await records.update("tag", "prod", () => null);
      },
    ],
    [
      "a sandbox of it ran between two rounds",
      async () => {
        const value = { template_id: "tpl-1", count: 0, sandboxes: [] };
        const last_used_at = new Date(clock.now()).toISOString();
        const entry = { owner: "a", kind: "refs", id: "tpl-1", version: 1 } as const;
        await catalog.merge([{ ...entry, value: { ...value, last_used_at } }]);
      },
    ],
  ])("restarts the grace period when %s", async (_name, happens) => {
    const one = retention();
    await one.pass();
    await rounds(one, 23 * HOUR_MS);
    await happens(one);
    await rounds(one, 23 * HOUR_MS);
    expect(left()).toContain("tpl-1");
    await rounds(one, 2 * HOUR_MS);
    expect(left()).toEqual(["tpl-3"]);
  });

  it("deletes nothing that only a short-lived policy has selected", async () => {
    const one = retention();
    await rounds(one, 10 * MINUTE_MS);
    nodes = [node("a", { keep_last: 3, unused_ttl_ms: 0 })];
    await rounds(one, 2 * MINUTE_MS);
    expect(findNotice("tpl-1")).toBeUndefined();
    await rounds(one, 48 * HOUR_MS, 5 * MINUTE_MS);
    expect(left()).toHaveLength(3);
  });

  it("deletes nothing while the clocks of members differ, and says so", async () => {
    clockWarning = "the clocks of a and b differ";
    const one = retention();
    await rounds(one, 48 * HOUR_MS, 5 * MINUTE_MS);
    expect(left()).toHaveLength(3);
    expect(await one.apply({ dryRun: true, actor: "me" })).toMatchObject({
      in_touch: true,
      held_back: clockWarning,
    });
  });

  it("completes the grace period although daemons restart every few hours", async () => {
    nodes = [node("a", configured), node("b", configured)];
    const down = (id: string) => nodes.map((one) => ({ ...one, healthy: one.node_id !== id }));
    let hours = 0;
    for (const self of ["a", "b", "a", "b", "a", "b"]) {
      nodes = down(self === "a" ? "b" : "a");
      if (hours < 24) expect(left()).toHaveLength(3);
      await rounds(retention(self), 6 * HOUR_MS);
      hours += 6;
    }
    expect(left()).toEqual(["tpl-3"]);
  });

  it("does not count time in which no daemon ran", async () => {
    const one = retention();
    await one.pass();
    // The process was suspended, or the host slept while its clocks went on.
    await rounds(one, 23 * HOUR_MS, 23 * HOUR_MS);
    await rounds(one, 2 * HOUR_MS);
    expect(left()).toHaveLength(3);
    // After days without a daemon the grace period starts again.
    await rounds(one, 20 * HOUR_MS);
    clock.passed.ms += 48 * HOUR_MS;
    await rounds(retention(), 10 * HOUR_MS);
    expect(left()).toHaveLength(3);
  });

  it("does not change the record of a template that is being deleted", async () => {
    const one = retention();
    await one.pass();
    await records.update("template", "tpl-1", (now) => now && { ...now, status: "DELETING" });
    const version = catalog.get("@cluster", "template", "tpl-1")?.version;
    await rounds(one, 2 * HOUR_MS);
    expect(catalog.get("@cluster", "template", "tpl-1")?.version).toBe(version);
  });
});

it("an operator's request deletes at once, announced or not", async () => {
  clockWarning = "the clocks of a and b differ";
  await retention().apply({ dryRun: false, actor: "me" });
  expect(left()).toEqual(["tpl-3"]);
});

it("a template that is tagged before the claim is kept, and the others are deleted", async () => {
  between = async (id) => {
    if (id === "tpl-1") await records.update("tag", "prod", () => tag("tpl-1"));
  };
  const { items } = await retention().apply({ dryRun: false, actor: "me" });
  expect(items).toMatchObject([
    { template_id: "tpl-1", deleted: false, error: "template tpl-1 is kept: tag prod" },
    { template_id: "tpl-2", deleted: true },
  ]);
  expect(left()).toEqual(["tpl-1", "tpl-3"]);
});

it("a template that is in use, or was used meanwhile, is kept", async () => {
  const refs = async (id: string, count: number, last_used_at: string) => {
    const version = (catalog.get("b", "refs", id)?.version ?? 0) + 1;
    const value = { template_id: id, count, sandboxes: [], last_used_at };
    await catalog.merge([{ owner: "b", kind: "refs", id, version, value }]);
  };
  nodes = [node("a", { keep_last: 0, unused_ttl_ms: 24 * 60 * 60_000 })];
  await refs("tpl-1", 1, "2026-01-01T00:00:00Z");
  await refs("tpl-2", 0, "2026-01-30T12:00:00Z");
  between = (id) => refs(id, 0, "2026-01-30T23:00:00Z");
  const { items } = await retention().apply({ dryRun: false, actor: "me" });
  expect(items).toMatchObject([
    { template_id: "tpl-1", kept_by: "in use by 1 sandbox", deleted: false },
    { template_id: "tpl-3", error: "template tpl-3 is kept: it is used or has changed" },
  ]);
  between = () => {
    throw new AppError("template_in_use", "tpl-3 is in use");
  };
  await refs("tpl-3", 0, "");
  const again = await retention().apply({ dryRun: false, actor: "me" });
  expect(again.items[1]).toMatchObject({ template_id: "tpl-3", error: "tpl-3 is in use" });
  expect(left()).toHaveLength(3);
});

it("a plan that takes several turns keeps the newest template of each line", async () => {
  const ids = Array.from({ length: 1_200 }, (_, at) => `many-${at}`);
  for (const [at, id] of ids.entries()) {
    const created_at = new Date(Date.UTC(2026, 0, 10) + at * 1_000).toISOString();
    const value = { ...templateValue(id), display_name: `line-${at % 400}`, created_at };
    await records.update("template", id, () => value);
  }
  const pullChecks = new PullChecks(deps("a"));
  const plan = await planAll(
    { ...deps("a"), pullChecks, clock: { ...realClock, now: clock.now } },
    configured,
  );
  expect(plan.map((item) => item.template_id)).toEqual(["tpl-1", "tpl-2", ...ids.slice(0, 800)]);
});

it("a line that is longer than a turn keeps its newest template only", async () => {
  const ids = Array.from({ length: 1_200 }, (_, at) => `many-${at}`);
  for (const [at, id] of ids.entries()) {
    const created_at = new Date(Date.UTC(2026, 0, 10) + at * 1_000).toISOString();
    const value = { ...templateValue(id), display_name: "nightly", created_at };
    await records.update("template", id, () => value);
  }
  const pullChecks = new PullChecks(deps("a"));
  const plan = await planAll(
    { ...deps("a"), pullChecks, clock: { ...realClock, now: clock.now } },
    configured,
  );
  expect(plan.map((item) => item.template_id)).toEqual(["tpl-1", "tpl-2", ...ids.slice(0, -1)]);
});

describe("an unused image", () => {
  const BUILT = { build_key: "steps:1" };
  async function addImage(artifact: Partial<ArtifactRecord>, more: Partial<TemplateRecord> = {}) {
    nodes = [node("a")];
    const { artifact_id, digest } = anArtifact();
    const pulled = { ...anArtifact(), download_token: "", build_key: "0".repeat(64) };
    await records.update("artifact", artifact_id, () => ({ ...pulled, ...artifact }));
    const value = { artifact_id, digest, size_bytes: 1, complete: true };
    if (more.image_dropped !== true)
      await catalog.merge([{ owner: "a", kind: "holding", id: artifact_id, version: 1, value }]);
    const image = { artifact_id, purpose: "image", expire_after_s: 3_600, ...more };
    await records.update("template", "tpl-1", (template) => template && { ...template, ...image });
  }
  const apply = async (policy = {}) =>
    (await retention().apply({ dryRun: false, actor: "test", policy })).items[0];

  it.each<[string, Partial<ArtifactRecord>, Partial<TemplateRecord>]>([
    ["from a file", { source_image_ref: "docker-archive:/app.tar" }, {}],
    ["from a build", BUILT, {}],
    ["from a build, although it has failed to boot", BUILT, { status: "FAILED" }],
  ])("%s does not expire", async (_what, artifact, more) => {
    await addImage(artifact, more);
    await rounds(retention(), 2 * HOUR_MS);
    expect(await apply()).toMatchObject({ deleted: false, kept_by: "it exists nowhere else" });
  });

  it("expires only while its registry delivers it", async () => {
    await addImage({});
    registryFailure = new AppError("image_not_found", "it is withdrawn");
    expect(await apply()).toMatchObject({ kept_by: "it cannot be pulled again: it is withdrawn" });
    registryFailure = undefined;
    expect(await apply()).toMatchObject({ deleted: true });
  });

  it.each<[string, Partial<ArtifactRecord>, Partial<TemplateRecord>]>([
    ["that no node holds since it was dropped", {}, { image_dropped: true }],
    ["that the daemon has made from a template", BUILT, { image: { derived: true } }],
  ])("%s expires without its registry", async (_what, artifact, more) => {
    await addImage(artifact, more);
    registryFailure = new AppError("registry_unavailable");
    expect(await apply()).toMatchObject({ deleted: true });
  });

  it("that exists nowhere else is deleted by an operator's policy, and no earlier", async () => {
    await addImage(BUILT);
    expect(await apply({ unused_ttl_ms: 60 * 24 * HOUR_MS })).toMatchObject({ deleted: false });
    expect(await apply({ unused_ttl_ms: HOUR_MS })).toMatchObject({ deleted: true });
  });
});

describe("a template with an expiry of its own", () => {
  const used = (owner: string, count: number, version: number) => {
    const last_used_at = new Date(clock.now()).toISOString();
    const value = { template_id: "tpl-1", count, sandboxes: [], last_used_at };
    return catalog.merge([{ owner, kind: "refs", id: "tpl-1", version, value }]);
  };
  beforeEach(async () => {
    nodes = [node("a")];
    await records.update("template", "tpl-1", (one) => one && { ...one, expire_after_s: 3_600 });
  });

  it("goes without any policy, a tenth of the time after its last use on any node", async () => {
    const one = retention();
    await used("a", 0, 1);
    await rounds(one, 30 * MINUTE_MS);
    await used("b", 0, 1);
    await rounds(one, 65 * MINUTE_MS);
    expect(findNotice("tpl-1")).toMatchObject({ reason: "unused", grace_ms: 6 * MINUTE_MS });
    await rounds(one, 3 * MINUTE_MS);
    expect(left()).toEqual(["tpl-2", "tpl-3"]);
  });

  it("stays while any node has a sandbox of it, and counts from that sandbox's end", async () => {
    const one = retention();
    await used("b", 1, 1);
    await rounds(one, 3 * HOUR_MS);
    await used("b", 0, 2);
    await rounds(one, HOUR_MS);
    expect(left()).toContain("tpl-1");
    await rounds(one, 10 * MINUTE_MS);
    expect(left()).not.toContain("tpl-1");
  });

  it("is kept by a tag, but not by its own name", async () => {
    const keptBy = async () =>
      (await retention().apply({ dryRun: true, actor: "me" })).items.map((item) => item.kept_by);
    await records.update("tag", "web", () => ({ ...tag("tpl-1"), name: "web" }));
    expect(await keptBy()).toEqual([""]);
    await records.update("tag", "prod", () => tag("tpl-1"));
    expect(await keptBy()).toEqual(["tag prod"]);
  });
});

describe("a snapshot with an expiry", () => {
  const renew = (id: string) => renewSnapshot({ records, clock }, id);
  beforeEach(async () => {
    nodes = [node("a")];
    const at = new Date(clock.now()).toISOString();
    const snapshot = { kind: "snapshot", retain: true, created_at: at, updated_at: at } as const;
    await records.update("template", "snap-1", () => ({
      ...templateValue("snap-1"),
      ...snapshot,
      expire_after_s: 3_600,
    }));
    await records.update("template", "snap-2", () => ({ ...templateValue("snap-2"), ...snapshot }));
  });

  it("counts from its renewal, also after its deletion was announced", async () => {
    const one = retention();
    await rounds(one, 63 * MINUTE_MS);
    expect(findNotice("snap-1")).toBeDefined();
    await renew("snap-1");
    expect(findNotice("snap-1")).toBeUndefined();
    await rounds(one, HOUR_MS);
    expect(left()).toContain("snap-1");
    await rounds(one, 10 * MINUTE_MS);
    expect(left()).toEqual(["snap-2", "tpl-1", "tpl-2", "tpl-3"]);
    await expect(renew("snap-1")).rejects.toMatchObject({ code: "snapshot_not_found" });
  });

  it("is the only record that a renewal changes", async () => {
    const before = records.get("template", "snap-2");
    clock.passed.ms += HOUR_MS;
    await renew("snap-2");
    expect(records.get("template", "snap-2")).toEqual(before);
    await expect(renew("tpl-1")).rejects.toMatchObject({ code: "snapshot_not_found" });
  });

  it("does not expire in a bundle", () => {
    const record = records.get("template", "snap-1")!;
    expect(portableTemplate(record)).not.toHaveProperty("expire_after_s");
  });
});
