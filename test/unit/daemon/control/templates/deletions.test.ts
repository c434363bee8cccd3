/** Tests deletion against everything that may happen meanwhile, over a catalog in memory. */
import { randomUUID } from "node:crypto";
import { beforeEach, expect, it } from "vitest";
import {
  createDeletions,
  type DeletionDeps,
} from "../../../../../src/daemon/control/templates/deletions.ts";
import { createFacts, type Records } from "../../../../../src/daemon/control/records/records.ts";
import {
  openRuntimeRefs,
  type RuntimeRefs,
} from "../../../../../src/daemon/control/refs/runtime-refs.ts";
import {
  AppError,
  CLUSTER,
  promoteTag,
  type JobRecord,
  type Random,
  type TemplateInfo,
  type TemplateRecord,
} from "../../../../../src/domain/index.ts";
import { openCatalog, type OpenedCatalog } from "../../../../../src/storage/index.ts";
import { memoryRecords } from "../../../../support/records.ts";
import {
  imageBytes,
  createManifest,
  manualClock,
  memoryDatabase,
  realClock,
  recordedLog,
  createSidecar,
  templateValue,
} from "../../../../support/storage.ts";
import { runOnce } from "../../../../support/work.ts";
import { dropForgottenTags } from "../../../../../src/daemon/control/templates/tags.ts";

const ID = "tpl-1";
const random: Random = { uuid: randomUUID, bytes: (length) => new Uint8Array(length) };
let catalog: OpenedCatalog;
let records: Records;
let refs: RuntimeRefs;
let up: Set<string>;
/** Called before each change of a record, so that a test can do something in between. */
let between: (kind: string, id: string) => Promise<void> | void;
let cancelled: string[];
let released: string[];

beforeEach(async () => {
  between = () => undefined;
  up = new Set(["a", "b"]);
  cancelled = [];
  released = [];
  catalog = await openCatalog({
    dir: "unused",
    log: recordedLog(),
    clock: realClock,
    openDatabase: async () => memoryDatabase(),
  });
  records = memoryRecords(catalog, (kind, id) => between(kind, id));
  const clock = manualClock();
  const facts = createFacts(catalog, clock, "a");
  const log = recordedLog();
  refs = await openRuntimeRefs({ catalog, records, facts, clock, log, nodeIp: "10.0.0.1" });
});

const job = (change: Partial<JobRecord> = {}): JobRecord => ({
  job_id: "j1",
  template_id: ID,
  request_id: "r1",
  resource_type: "template",
  resource_id: ID,
  attempt_no: 1,
  operation: "CREATE",
  instance_type: "cubebox",
  status: "RUNNING",
  phase: "PULLING",
  progress: 0,
  error_message: "",
  expected_node_count: 0,
  ready_node_count: 0,
  failed_node_count: 0,
  runs: 0,
  phases: [],
  deadline_at: "",
  created_at: "",
  updated_at: "",
  ...change,
});
const put = (change: Partial<TemplateRecord> = {}) =>
  records.update("template", ID, () => ({ ...templateValue(ID), ...change }));
const putJob = (change: Partial<JobRecord> = {}) => {
  const value = job(change);
  return records.update("job", value.job_id, () => value);
};
const template = () => records.get("template", ID);
const acquire = (sandbox_id: string) => refs.acquire({ snapshot_id: ID, sandbox_id }, "driver");

const deps = (change: Partial<DeletionDeps> = {}): DeletionDeps => ({
  catalog,
  records,
  nodes: { self: "a", isMember: () => true, all: () => [] },
  isUp: (node) => up.has(node),
  catchUp: async () => undefined,
  templates: {
    get(id) {
      const found = records.get("template", id);
      const [made] = [...records.list("job")].filter((one) => one.template_id === id);
      if (found === undefined && made === undefined) throw new AppError("template_not_found");
      return (found ?? { template_id: id, kind: "template", status: "PENDING" }) as TemplateInfo;
    },
  },
  clusterRefs: {
    async find({ templateId }) {
      const held = refs.active(templateId === undefined ? {} : { templateId });
      return { refs: held, count: held.length, unanswered: [] };
    },
    fence: (id, _nodes, version) => refs.fence(id, version),
    unfence: (id, _nodes, version) => refs.unfence(id, version),
  },
  replicas: { settled: async () => undefined },
  artifacts: { release: async (id) => void released.push(id) },
  leaderships: {
    async use(templateId, work) {
      const leadership = { templateId, epoch: 1 } as Parameters<typeof work>[0];
      return { result: await work(leadership) };
    },
  },
  async cancelJob(id) {
    cancelled.push(id);
    await records.update("job", id, (current) => current && { ...current, status: "FAILED" });
  },
  clock: manualClock(),
  random,
  log: recordedLog(),
  ...change,
});
const remove = (force = false, change: Partial<DeletionDeps> = {}) =>
  createDeletions(deps(change)).remove(ID, { force, actor: "me" });

it("refuses an unknown template with template_not_found", async () => {
  await expect(remove()).rejects.toMatchObject({ code: "template_not_found" });
});

it("refuses to delete a template while a job builds it or its status is PENDING", async () => {
  await put({ job_id: "j1" });
  await putJob();
  await expect(remove()).rejects.toMatchObject({ code: "template_attempt_in_progress" });
  await putJob({ status: "READY" });
  await put({ status: "PENDING", job_id: "j1" });
  await expect(remove()).rejects.toMatchObject({ code: "template_attempt_in_progress" });
  expect(template()?.status).toBe("PENDING");
});

it("does not look for sandboxes of a FAILED template", async () => {
  await put({ status: "FAILED" });
  const clusterRefs = {
    ...deps().clusterRefs,
    find: () => Promise.reject(new Error("was asked")),
  };
  await remove(false, { clusterRefs });
  expect(template()).toBeUndefined();
});

it("refuses to delete a failed build whose redo it has not heard of yet", async () => {
  await putJob({ status: "FAILED" });
  between = async (kind) => {
    if (kind !== "job") return;
    between = () => undefined;
    await putJob({ job_id: "j2", attempt_no: 2 });
    await putJob({ status: "FAILED", retried_by: "j2" });
  };
  await expect(remove()).rejects.toMatchObject({ code: "template_attempt_in_progress" });
  expect([...records.list("job")]).toHaveLength(2);
  await records.update("job", "j2", () => null);
  await remove();
  expect([...records.list("job")]).toEqual([]);
});

it("deletes jobs that are left without their template", async () => {
  await putJob({ status: "FAILED" });
  await remove();
  expect([...records.list("job")]).toEqual([]);
});

it("releases a template's artifacts in the order of their ids", async () => {
  await put({ artifact_id: "rfs-b" });
  await putJob({ status: "FAILED", artifact_id: "rfs-a" });
  for (const artifact_id of ["rfs-a", "rfs-b"]) {
    const { artifact } = createSidecar(artifact_id, createManifest(new Uint8Array(1)));
    await records.update("artifact", artifact_id, () => artifact);
  }
  await remove();
  expect(released).toEqual(["rfs-a", "rfs-b"]);
});

it("refuses a forced deletion while a sandbox runs, and changes nothing", async () => {
  await put({ job_id: "j1" });
  await putJob();
  await acquire("sb-1");
  await expect(remove(true)).rejects.toMatchObject({
    code: "template_in_use",
    meta: { sandboxes: ["sb-1@a"] },
  });
  expect(cancelled).toEqual([]);
  expect(template()).toMatchObject({ status: "READY" });
});

it("a forced deletion cancels jobs that still build the template, then deletes all", async () => {
  await put({ job_id: "j1", artifact_id: "rfs-1" });
  await putJob();
  const { artifact } = createSidecar("rfs-1", createManifest(imageBytes(1, 1)));
  await records.update("artifact", "rfs-1", () => artifact);
  await remove(true);
  expect(cancelled).toEqual(["j1"]);
  expect([template(), records.get("job", "j1")]).toEqual([undefined, undefined]);
  expect(released).toEqual(["rfs-1"]);
});

it("a sandbox that starts before the claim stops the deletion", async () => {
  await put({ status: "PARTIALLY_READY" });
  between = async (kind) => {
    between = () => undefined;
    if (kind === "template") await acquire("sb-1");
  };
  await expect(remove()).rejects.toMatchObject({
    code: "template_in_use",
    message: expect.stringContaining("active runtime ref of sb-1@a"),
  });
  expect(template()).toMatchObject({ status: "PARTIALLY_READY" });
  expect(template()?.deletion).toBeUndefined();
  await acquire("sb-2");
});

const putTag = (name: string) =>
  records.update("tag", name, (tag) => promoteTag(tag, ID, { name, id: name, actor: "", at: "" }));

it("a tag that is given before the claim stops the deletion, unless it is forced", async () => {
  await put();
  between = async (kind) => {
    if (kind !== "template") return;
    between = () => undefined;
    await putTag("production");
  };
  await expect(remove()).rejects.toMatchObject({
    code: "template_in_use",
    meta: { tags: ["production"] },
  });
  expect(template()).toMatchObject({ status: "READY" });
  await remove(true);
  expect([template(), records.get("tag", "production")]).toEqual([undefined, undefined]);
});

it("a project's forced deletion neither gives up nor names the operator's tag", async () => {
  await put({ project: "acme" });
  await Promise.all(["acme/own", "secret-plan"].map(putTag));
  const options = { force: true, actor: "me", project: "acme" };
  await expect(createDeletions(deps()).remove(ID, options)).rejects.toMatchObject({
    message: expect.stringContaining("has a tag outside of the project"),
    meta: { tags: [] },
  });
});

it("no sandbox can take a ref after the claim, and no ref outlives the record", async () => {
  await put();
  const seen: unknown[] = [];
  const clusterRefs = {
    ...deps().clusterRefs,
    async fence(id: string, _nodes: readonly string[], version?: number) {
      const held = await refs.fence(id, version);
      seen.push(await acquire("sb-late").catch((error: unknown) => (error as AppError).code));
      return held;
    },
  };
  await remove(false, { clusterRefs });
  expect(seen).toEqual(["snapshot_deleting"]);
  expect(template()).toBeUndefined();
  await expect(acquire("sb-3")).rejects.toMatchObject({ code: "snapshot_not_found" });
  // The fence of the old record does not affect a new one with the same id.
  await put();
  await acquire("sb-4");
});

it("waits for every node that is up, and uses the last report of one that is down", async () => {
  await put({ desired_nodes: ["a", "b"] });
  const fenced: string[][] = [];
  const clusterRefs = {
    ...deps().clusterRefs,
    fence: async (_id: string, nodes: readonly string[]) => {
      fenced.push([...nodes]);
      if (nodes.includes("b")) throw new AppError("peer_unreachable", "no response from b");
      return [];
    },
  };
  await expect(remove(false, { clusterRefs })).rejects.toMatchObject({ code: "peer_unreachable" });
  expect(template()?.status).toBe("READY");
  up.delete("b");
  const reported = { template_id: ID, count: 1, sandboxes: ["sb-far"] };
  await catalog.merge([{ owner: "b", kind: "refs", id: ID, version: 1, value: reported }]);
  await expect(remove(false, { clusterRefs })).rejects.toMatchObject({
    code: "template_in_use",
    meta: { sandboxes: ["sb-far@b"] },
  });
  await catalog.merge([{ owner: "b", kind: "refs", id: ID, version: 2 }]);
  await remove(false, { clusterRefs });
  expect(fenced).toEqual([["a", "b"], ["a"], ["a"]]);
});

it("refuses a second deletion while the first is running, also from another node", async () => {
  await put();
  const nodes = { self: "b", isMember: () => true };
  const codes: unknown[] = [];
  const clusterRefs = {
    ...deps().clusterRefs,
    async fence(id: string, _nodes: readonly string[], version?: number) {
      const second = createDeletions(
        deps({ nodes: { ...deps().nodes, ...nodes }, clusterRefs: deps().clusterRefs }),
      );
      const other = second.remove(ID, { force: true, actor: "other" });
      codes.push(await other.catch((error: unknown) => (error as AppError).code));
      return refs.fence(id, version);
    },
  };
  await remove(false, { clusterRefs });
  expect(codes).toEqual(["template_attempt_in_progress"]);
  expect(template()).toBeUndefined();
});

it("a redo that claims the record first wins over the deletion", async () => {
  await put({ job_id: "j1" });
  await putJob({ status: "READY" });
  let claims = 0;
  between = async (kind) => {
    if (kind !== "template" || claims++ > 0) return;
    await putJob({ job_id: "j2" });
    await put({ job_id: "j2" });
  };
  await expect(remove()).rejects.toMatchObject({
    code: "template_attempt_in_progress",
    meta: { job_id: "j2" },
  });
  expect(template()?.status).toBe("READY");
});

it("applies the rules for snapshots when the record is one", async () => {
  await put({ kind: "snapshot" });
  await acquire("sb-1");
  await expect(remove()).rejects.toMatchObject({ code: "snapshot_in_use" });
  await put({ kind: "snapshot", status: "CREATING" });
  await refs.releaseBySandbox("sb-1", "sandbox destroyed");
  await expect(remove()).rejects.toMatchObject({ code: "template_attempt_in_progress" });
});

const deleting = (node_id: string): Partial<TemplateRecord> => ({
  status: "DELETING",
  deletion: { id: "d0", node_id, from_status: "READY", begun_at: "" },
});

it.each(["a", "b"])("resumes a deletion whose daemon on %s died", async (node) => {
  await put(deleting(node));
  await putJob({ status: "READY" });
  if (node === "b") {
    await runOnce(createDeletions(deps()).unfinished);
    expect(template()?.status).toBe("DELETING");
    up.delete("b");
  }
  await runOnce(createDeletions(deps()).unfinished);
  expect([template(), records.get("job", "j1")]).toEqual([undefined, undefined]);
});

it("a resumed deletion is taken back when a sandbox uses the template", async () => {
  await put();
  await acquire("sb-1");
  await put(deleting("a"));
  await runOnce(createDeletions(deps()).unfinished);
  expect(template()).toMatchObject({ status: "READY" });
  expect(catalog.get(CLUSTER, "template", ID)?.value?.deletion).toBeUndefined();
});

it("removes a tag that a deletion has left behind", async () => {
  const step = { change_id: "c1", template_id: ID, actor: "me", at: "", asked_at: "" };
  const tag = { name: "web", template_id: ID, history: [step], created_at: "", updated_at: "" };
  await records.update("tag", "web", () => tag);
  await put();
  await dropForgottenTags(records);
  expect(records.get("tag", "web")).toBeDefined();
  await records.update("template", ID, () => null);
  await dropForgottenTags(records);
  expect(records.get("tag", "web")).toBeUndefined();
});

it("an attempt that another node has taken over changes nothing", async () => {
  await put();
  const clusterRefs = {
    ...deps().clusterRefs,
    async fence() {
      await put(deleting("b"));
      return [];
    },
  };
  await expect(remove(false, { clusterRefs })).rejects.toMatchObject({
    code: "template_attempt_in_progress",
  });
  expect(template()).toMatchObject({ status: "DELETING", deletion: { id: "d0" } });
});

it("never deletes a protected template, even when forced or protected meanwhile", async () => {
  await put({ protected: true, job_id: "j1" });
  await putJob();
  for (const force of [false, true]) {
    await expect(remove(force)).rejects.toMatchObject({ code: "template_protected" });
  }
  expect(template()).toMatchObject({ status: "READY", protected: true });
  // The deletion is rejected before jobs are cancelled.
  expect(cancelled).toEqual([]);
  await put({});
  await putJob({ status: "READY" });
  let changes = 0;
  between = async (kind) => {
    // The first change only reads the record; the second claims it.
    if (kind !== "template" || ++changes !== 2) return;
    await put({ protected: true });
  };
  await expect(remove()).rejects.toMatchObject({ code: "template_protected" });
  expect(template()).toMatchObject({ status: "READY" });
  between = () => undefined;
  await put({ protected: false });
  await remove();
  expect(template()).toBeUndefined();
});

it("a record that appears after its job has failed is FAILED, and can be deleted", async () => {
  const deletions = createDeletions(deps());
  await putJob();
  await put({ status: "PENDING", job_id: "j1" });
  await runOnce(deletions.unfinished);
  expect(template()?.status).toBe("PENDING");
  await putJob({ status: "FAILED", error_message: "no nodes", artifact_fresh: true });
  await runOnce(deletions.unfinished);
  const failed = { status: "FAILED", last_error: "no nodes", artifact_released: true };
  expect(template()).toMatchObject(failed);
  await deletions.remove(ID, { force: false, actor: "me" });
  expect(template()).toBeUndefined();
});

it("a record that appears after its failed build was deleted goes again", async () => {
  const deletions = createDeletions(deps());
  await putJob({ status: "FAILED" });
  await deletions.remove(ID, { force: false, actor: "me" });
  await put({ status: "PENDING", job_id: "j1" });
  await runOnce(deletions.unfinished);
  expect(template()).toBeUndefined();
});

it("a PENDING record whose job is lost fails, and stays", async () => {
  await put({ status: "PENDING", job_id: "j1" });
  await runOnce(createDeletions(deps()).unfinished);
  expect(template()?.status).toBe("FAILED");
});
