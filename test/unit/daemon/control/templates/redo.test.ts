/** Tests a redo against changes that happen meanwhile. */
import { randomUUID } from "node:crypto";
import { expect, it } from "vitest";
import {
  dropLateRedo,
  previewRedo,
  submitRedo,
  type RedoDeps,
} from "../../../../../src/daemon/control/templates/redo.ts";
import { afterFailure } from "../../../../../src/domain/job/replica-results.ts";
import {
  lostImageWork,
  type LostImageDeps,
} from "../../../../../src/daemon/control/templates/lost-images.ts";
import {
  AppError,
  CLUSTER,
  IMAGE_IS_LOST,
  type ReplicaStatus,
} from "../../../../../src/domain/index.ts";
import type { OpenedCatalog } from "../../../../../src/storage/index.ts";
import { aJob } from "../../../../support/fake-http-service.ts";
import { openMemoryCatalog } from "../../../../support/snapshot-node.ts";
import { indexLists, memoryRecords } from "../../../../support/records.ts";
import { manualClock, templateValue } from "../../../../support/storage.ts";

/** Runs before each change of a record, with the kind of the record. */
type Before = (catalog: OpenedCatalog, kind: string) => Promise<void>;

async function redo(before: Before, hasRecord = true) {
  const catalog = await openMemoryCatalog();
  const value = { ...templateValue("tpl-1"), desired_nodes: ["a"] };
  const failed = aJob({
    job_id: "j1",
    template_id: "tpl-1",
    status: "FAILED",
    phase: "BUILDING_EXT4",
  });
  await catalog.merge([
    hasRecord
      ? { owner: CLUSTER, kind: "template", id: "tpl-1", version: 1, value }
      : { owner: CLUSTER, kind: "job", id: "j1", version: 1, value: failed },
  ]);
  const storage = { mode: "healthy" };
  const node = { node_id: "a", node_ip: "10.0.0.1", healthy: true, drained: false, storage };
  const records = memoryRecords(catalog, (kind) => before(catalog, kind));
  const deps = {
    catalog,
    records,
    clock: manualClock(),
    jobDeadlineMs: 1_000,
    onJob: () => undefined,
    nodes: { self: "a", all: () => [node] },
    templates: { get: () => ({ template_id: "tpl-1" }) },
    random: { uuid: randomUUID, bytes: (length: number) => new Uint8Array(length) },
  } as unknown as RedoDeps;
  return { records, submitted: submitRedo(deps, "tpl-1", {}, { requestId: "r1" }) };
}

it("of a template that is deleted meanwhile fails with template_not_found, and leaves no job", async () => {
  const { records, submitted } = await redo(async (catalog, kind) => {
    if (kind !== "template" || catalog.get(CLUSTER, "template", "tpl-1")?.value === undefined)
      return;
    await catalog.merge([{ owner: CLUSTER, kind: "template", id: "tpl-1", version: 2 }]);
  });
  await expect(submitted).rejects.toMatchObject({ code: "template_not_found" });
  expect([...records.list("job")]).toEqual([]);
});

it("that the deletion of its template has missed is removed", async () => {
  const { records, submitted } = await redo(() => Promise.resolve());
  const job = records.get("job", await submitted)!;
  expect(await dropLateRedo(records, job, records.get("template", "tpl-1"))).toBe(false);
  expect(await dropLateRedo(records, job, undefined)).toBe(true);
  expect([...records.list("job")]).toEqual([]);
});

it("of a failed build names itself in that job, or is removed if a deletion came first", async () => {
  const { records, submitted } = await redo(() => Promise.resolve(), false);
  const job = records.get("job", await submitted)!;
  expect(records.get("job", "j1")?.retried_by).toBe(job.job_id);
  expect(await dropLateRedo(records, job, undefined)).toBe(false);
  await records.update("job", "j1", () => null);
  expect(await dropLateRedo(records, job, undefined)).toBe(true);
});

it("of a failed build yields to a redo that came first, unless that was withdrawn", async () => {
  const { records, submitted } = await redo(() => Promise.resolve(), false);
  const first = records.get("job", await submitted)!;
  const second = { ...first, job_id: "j3" };
  expect(await dropLateRedo(records, second, undefined)).toBe(true);
  expect(records.get("job", "j1")?.retried_by).toBe(first.job_id);
  await records.update("job", first.job_id, () => null);
  expect(await dropLateRedo(records, second, undefined)).toBe(false);
  expect(records.get("job", "j1")?.retried_by).toBe("j3");
});

it.each([
  ["FAILED", "FAILED"],
  ["PENDING", "READY"],
  ["READY", "READY"],
] as const)("that fails beside a ready replica leaves a %s template %s", (status, after) => {
  const template = { ...templateValue("tpl-1"), desired_nodes: ["a"], job_id: "j2", status };
  const job = aJob({ job_id: "j2", template_id: "tpl-1", operation: "REDO" });
  const replica = {
    node_id: "a",
    status: "READY",
    phase: "READY",
    generation: template.generation,
  };
  const end = { message: "cancelled", at: template.updated_at, isFresh: false };
  expect(afterFailure(template, job, [replica as ReplicaStatus], end)?.status).toBe(after);
});

it("of a failed build that is deleted meanwhile fails, and leaves no job", async () => {
  const { records, submitted } = await redo(async (catalog) => {
    await catalog.merge([{ owner: CLUSTER, kind: "job", id: "j1", version: 2 }]);
  }, false);
  await expect(submitted).rejects.toMatchObject({ code: "template_not_found" });
  expect([...records.list("job")]).toEqual([]);
});

it.each([
  ["leaves no job that nobody has begun", "PENDING", 0],
  ["leaves the job to the node that has begun it", "RUNNING", 1],
] as const)("that gets no answer in time %s", async (_title, status, left) => {
  const { records, submitted } = await redo(async (catalog, kind) => {
    if (kind !== "template") return;
    const [job] = catalog.list("job");
    if (job?.value !== undefined) {
      const value = { ...job.value, status };
      await catalog.merge([{ ...job, version: job.version + 1, value }]);
    }
    throw new AppError("no_quorum", "no answer");
  });
  await expect(submitted).rejects.toMatchObject({ code: "no_quorum" });
  expect([...records.list("job")]).toHaveLength(left);
});

/** The view of node a while b, the only holder of an on-demand image, is down. */
function withHolderDown(build_key: string) {
  const lost = { status: "PARTIALLY_READY", last_error: IMAGE_IS_LOST, desired_nodes: ["a", "b"] };
  const stored: Record<string, unknown> = {
    template: { ...templateValue("tpl-1"), ...lost, on_demand: true, artifact_id: "rfs-1" },
    artifact: { artifact_id: "rfs-1", build_key },
  };
  const get = (node_id: string) => ({
    node_id,
    healthy: node_id === "a",
    storage: { mode: "healthy" },
  });
  const holding = { owner: "b", value: { complete: true } };
  return {
    records: { get: (kind: string) => stored[kind], index: indexLists(() => []) },
    catalog: { list: (kind: string) => (kind === "holding" ? [holding] : []) },
    nodes: { self: "a", get, all: () => ["a", "b"].map(get), isMember: () => true },
    templates: { get: () => ({ template_id: "tpl-1" }) },
  } as unknown as RedoDeps & LostImageDeps;
}

it("converts a pulled image again while its holder is down, but runs no build again", () => {
  const [pulled, built] = [withHolderDown("0".repeat(64)), withHolderDown("steps:1")];
  expect(lostImageWork(pulled).isDue?.("tpl-1")).toBe(true);
  expect(previewRedo(pulled, "tpl-1", {}).nodes).toEqual(["a"]);
  expect(lostImageWork(built).isDue?.("tpl-1")).toBe(false);
  expect(() => previewRedo(built, "tpl-1", {})).toThrow("works again when b is back");
});
