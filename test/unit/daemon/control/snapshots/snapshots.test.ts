import { existsSync } from "node:fs";
import { mkdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { AppError, CLUSTER } from "../../../../../src/domain/index.ts";
import { CONTEXT, NODE, startNode, startWithSandbox } from "../../../../support/snapshot-node.ts";
import { waitFor } from "../../../../support/storage.ts";

type Setup = Awaited<ReturnType<typeof startWithSandbox>>;
let setup: Setup;
let node: Setup["node"];

beforeEach(async () => {
  setup = await startWithSandbox();
  node = setup.node;
});

afterEach(async () => {
  await node.worker.stop();
  await node.replicas.stop();
  await rm(setup.dir, { recursive: true, force: true });
});

const create = (request_id = "r1", more = {}) =>
  node.snapshots.create("sb-1", { request_id, ...more }, CONTEXT);
const rollback = (snapshot_id: string, request_id = "back") =>
  node.snapshots.rollback("sb-1", { snapshot_id, request_id }, CONTEXT);
const record = (id: string) => setup.catalog.get(CLUSTER, "template", id)?.value;
const theOne = () =>
  [...node.records.list("template")].find(({ kind }) => kind === "snapshot")?.template_id ?? "";

/** Ends the process in the middle of its work, and starts another over the same disk and guests. */
async function crash(): Promise<void> {
  // Work in progress hangs for ever, as nothing of it may complete after the crash.
  setup.fake.die();
  void node.worker.stop();
  void node.replicas.stop();
  node = await startNode(setup.catalog, setup.fake, setup.dir);
}

const never = () => new Promise<void>(() => undefined);

describe("a snapshot of a running sandbox", () => {
  it("is READY with everything that a new sandbox needs, and the sandbox continues", async () => {
    const done = await create("r1", { display_name: "first" });
    expect(done).toMatchObject({ operation: "CREATE", status: "READY", progress: 100 });
    expect(node.reads.get(done.snapshot_id, { includeRequest: true })).toMatchObject({
      status: "READY",
      display_name: "first",
      origin_sandbox_id: "sb-1",
      origin_node_id: NODE,
      parent_id: "tpl-1",
      rootfs_size_bytes_at_snapshot: 4_096,
      replicas: [{ node_id: NODE, status: "READY" }],
      create_request: { template_id: done.snapshot_id, labels: { is: "spec" } },
    });
    expect(record(done.snapshot_id)?.artifact_id).toBe("rfs-1");
    expect(node.reads.readyNodes(done.snapshot_id)).toEqual([NODE]);
    expect(node.sandboxes.running("sb-1").info.snapshot_id).toBeUndefined();
  });

  it("a repeated request returns the first result", async () => {
    const first = await create();
    expect(await create()).toEqual(first);
    expect(setup.fake.calls).toBe(1);
    await node.sandboxes.remove("sb-1");
    expect(await create()).toEqual(first);
  });

  it("a repeated request waits for the first one, and returns its stored error", async () => {
    let go: () => void = () => undefined;
    setup.fake.before = () => new Promise((resolve) => (go = resolve));
    const both = [create(), create()];
    await waitFor(() => setup.fake.calls === 1);
    go();
    const [one, two] = await Promise.all(both);
    expect(two).toEqual(one);
    setup.fake.before = () => Promise.reject(new AppError("snapshot_failed", "the disk said no"));
    await expect(create("r2")).rejects.toMatchObject({ message: "the disk said no" });
    setup.fake.before = () => Promise.resolve();
    await expect(create("r2")).rejects.toMatchObject({
      code: "snapshot_failed",
      message: "the disk said no",
    });
    expect(setup.fake.calls).toBe(2);
  });

  it("is refused while another operation on the sandbox is running", async () => {
    setup.fake.before = never;
    void create().catch(() => undefined);
    await waitFor(() => setup.fake.calls === 1);
    await expect(create("r2")).rejects.toMatchObject({ code: "snapshot_operation_in_progress" });
  });

  it("leaves nothing behind when it fails, and the sandbox continues", async () => {
    setup.fake.after = () => Promise.reject(new AppError("snapshot_failed", "no space"));
    await expect(create()).rejects.toThrow("no space");
    expect(record(theOne())).toMatchObject({ status: "FAILED", last_error: "no space" });
    expect(node.facts.get("replica", theOne())).toBeUndefined();
    expect(node.sandboxes.running("sb-1").info.status).toBe("RUNNING");
    setup.fake.after = () => Promise.resolve();
    expect((await create("r2")).status).toBe("READY");
    await waitFor(() => node.endedOperations.length === 2);
    expect(node.endedOperations).toEqual(["CREATE FAILED", "CREATE READY"]);
  });

  it("is refused on a disk that accepts no new data, with the node and the mode", async () => {
    Object.assign(node.node.storage, { mode: "reject", usage_pct: 90 });
    node.disk.usedBytes = 0.9 * node.disk.totalBytes;
    await expect(create()).rejects.toMatchObject({ code: "storage_not_writable" });
    await expect(create()).rejects.toThrow(/node a .*reject/);
    expect([...node.records.list("job")]).toEqual([]);
  });

  it("is taken and rolled back to on a full disk, if the node can free space", async () => {
    Object.assign(node.node.storage, { mode: "reject", usage_pct: 90 });
    node.space.onShort(async (bytes) => {
      node.disk.usedBytes -= bytes;
      return true;
    });
    node.disk.usedBytes = 0.9 * node.disk.totalBytes;
    const { snapshot_id } = await create();
    node.disk.usedBytes = 0.9 * node.disk.totalBytes;
    const request = { snapshot_id, request_id: "back" };
    expect((await node.snapshots.rollback("sb-1", request, CONTEXT)).status).toBe("READY");
  });

  it("is refused when the disk has filled up since the node's last report", async () => {
    node.disk.usedBytes = 0.99 * node.disk.totalBytes;
    await expect(create()).rejects.toMatchObject({ code: "storage_not_writable" });
    expect(theOne()).toBe("");
    expect([...setup.fake.files]).toEqual([]);
  });

  it("reserves space for all of the guest's memory before it pauses the guest", async () => {
    setup.fake.name = "qemu";
    await crash();
    Object.assign(node.disk, { totalBytes: 4 * 1024 ** 3, usedBytes: 2.1 * 1024 ** 3 });
    await expect(create()).rejects.toMatchObject({ code: "disk_space_low" });
    expect(setup.fake.calls).toBe(0);
    node.disk.usedBytes = 1.8 * 1024 ** 3;
    expect((await create("r2")).status).toBe("READY");
  });

  it("continues when the caller leaves", async () => {
    let go: () => void = () => undefined;
    setup.fake.before = () => new Promise((resolve) => (go = resolve));
    const caller = new AbortController();
    const context = { ...CONTEXT, signal: caller.signal };
    const requested = node.snapshots.create("sb-1", { request_id: "r1" }, context);
    await waitFor(() => setup.fake.calls === 1);
    caller.abort(new Error("gone"));
    await expect(requested).rejects.toThrow("gone");
    go();
    await waitFor(() => record(theOne())?.status === "READY");
  });

  it("is shown as a snapshot operation, while a template's job is not", async () => {
    const { operation_id: id } = await create();
    expect(node.reads.operation(id)).toMatchObject({ operation: "CREATE" });
    const job = setup.catalog.get(CLUSTER, "job", id)!.value!;
    const other = {
      ...job,
      job_id: "j-1",
      operation: "CREATE",
      resource_type: "template",
    } as const;
    await node.records.update("job", "j-1", () => other);
    for (const none of ["j-1", "j-none"]) {
      expect(() => node.reads.operation(none)).toThrow(
        expect.objectContaining({ code: "snapshot_operation_not_found" }) as Error,
      );
    }
  });

  it("names the new node of a sandbox that has left before the snapshot began", async () => {
    vi.spyOn(node.sandboxes, "running").mockImplementation((id) => {
      node.sandboxes.gate.close([id]).open("b");
      throw new AppError("sandbox_not_found");
    });
    await expect(create()).rejects.toMatchObject({
      code: "move_in_progress",
      message: "sandbox sb-1 has just moved to b: try again",
    });
  });

  it("is refused for an unknown sandbox", async () => {
    const requested = node.snapshots.create("sb-none", {}, CONTEXT);
    await expect(requested).rejects.toMatchObject({ code: "sandbox_not_found" });
  });
});

describe("rolling back to a snapshot", () => {
  it("starts the sandbox on it with the next generation, and moves its ref", async () => {
    const { snapshot_id: one } = await create("r1");
    const { snapshot_id: two } = await create("r2");
    expect((await rollback(one, "b1")).status).toBe("READY");
    expect(node.sandboxes.running("sb-1").info.snapshot_id).toBe(one);
    await rollback(two, "b2");
    expect(node.refs.active()).toMatchObject([{ snapshot_id: two, sandbox_gen: 2 }]);
    expect(node.refs.count("tpl-1")).toBe(0);
  });

  it("refuses another sandbox's snapshot, and continues the generations of past jobs", async () => {
    const { snapshot_id } = await create();
    const foreign = { ...record(snapshot_id)!, origin_sandbox_id: "sb-2" };
    await node.records.update("template", snapshot_id, () => foreign);
    await expect(rollback(snapshot_id)).rejects.toMatchObject({ code: "snapshot_foreign" });
    await node.records.update("template", snapshot_id, () => ({
      ...foreign,
      origin_sandbox_id: "sb-1",
    }));
    await rollback(snapshot_id, "b1");
    const [job] = [...node.records.list("job")].filter((one) => one.request_id === "b1");
    await node.records.update("job", job!.job_id, (current) => ({ ...current!, sandbox_gen: 5 }));
    await rollback(snapshot_id, "b2");
    expect(node.refs.active()).toMatchObject([{ sandbox_gen: 6 }]);
  });

  it("keeps the sandbox and its single ref as they were when it fails", async () => {
    const { snapshot_id } = await create();
    setup.fake.before = () => Promise.reject(new AppError("restore_failed", "it did not start"));
    await expect(rollback(snapshot_id)).rejects.toMatchObject({ code: "restore_failed" });
    expect(node.sandboxes.running("sb-1").info).not.toHaveProperty("snapshot_id");
    expect(node.refs.active()).toMatchObject([{ snapshot_id: "tpl-1", sandbox_id: "sb-1" }]);
  });

  it("fails with snapshot_not_found when its job is deleted with the snapshot", async () => {
    const { snapshot_id } = await create();
    setup.fake.before = never;
    const going = rollback(snapshot_id);
    void going.catch(() => undefined);
    const isRollback = (job: { operation: string }) => job.operation === "SNAPSHOT_ROLLBACK";
    await waitFor(() => [...node.records.list("job")].some(isRollback));
    for (const { job_id } of [...node.records.list("job")].filter(isRollback)) {
      await node.records.update("job", job_id, () => null);
    }
    await expect(going).rejects.toMatchObject({ code: "snapshot_not_found" });
  });

  it("holds refs to the old and the new snapshot while it runs", async () => {
    const { snapshot_id } = await create();
    setup.fake.before = never;
    void rollback(snapshot_id).catch(() => undefined);
    await waitFor(() => setup.fake.calls === 2);
    await node.sandboxes.refresh();
    expect([node.refs.count(snapshot_id), node.refs.count("tpl-1")]).toEqual([1, 1]);
  });
});

it("a rollback keeps row, ref and generation if its job cannot be written afterwards", async () => {
  const { snapshot_id: id } = await create();
  const update = node.records.update.bind(node.records);
  let silent = true;
  node.records.update = (kind, key, change) =>
    update(kind, key, (current) => {
      const next = change(current);
      const phase = (next as { phase?: string } | null | undefined)?.phase;
      if (silent && phase === "ROLLBACK_RECOVERING") throw new AppError("no_quorum", "silence");
      return next;
    });
  const requested = rollback(id);
  await waitFor(() => node.sandboxes.running("sb-1").info.snapshot_id === id);
  // The rollback's own ref to its target is released a moment later.
  await waitFor(() => node.refs.active().length === 1);
  await waitFor(() => node.refs.active().every((ref) => ref.snapshot_id === id));
  expect(node.refs.active()).toMatchObject([{ sandbox_id: "sb-1", sandbox_gen: 1 }]);
  expect(node.refs.nextGeneration("sb-1")).toBe(2);
  silent = false;
  expect((await requested).status).toBe("READY");
});

it("removes a sandbox that failed to start as soon as the catalog accepts writes", async () => {
  const releaseBySandbox = node.refs.releaseBySandbox.bind(node.refs);
  node.refs.releaseBySandbox = () => Promise.reject(new AppError("catalog_degraded", "full"));
  const snapshot = { ...node.replicas.snapshot((await create()).snapshot_id)!, dir: "broken" };
  const start = node.sandboxes.run({
    request: { template_id: "tpl-1", sandbox_id: "sb-2" },
    templateId: "tpl-1",
    effective: { template_id: "tpl-1" },
    snapshot,
  });
  await expect(start).rejects.toThrow("does not start");
  expect(node.sandboxes.list()).toHaveLength(1);
  await expect(node.sandboxes.refresh()).rejects.toThrow("full");
  expect(node.refs.active()).toHaveLength(2);
  node.refs.releaseBySandbox = releaseBySandbox;
  await node.sandboxes.refresh();
  expect(node.sandboxes.list().map(({ sandbox_id }) => sandbox_id)).toEqual(["sb-1"]);
  expect(node.refs.active()).toMatchObject([{ sandbox_id: "sb-1" }]);
});

describe("after a crash", () => {
  const ended = (requestId: string) =>
    waitFor(() =>
      [...node.records.list("job")].some(
        (job) => job.request_id === requestId && ["READY", "FAILED"].includes(job.status),
      ),
    );

  it("a snapshot that was not yet complete is FAILED and leaves nothing behind", async () => {
    setup.fake.before = never;
    void create().catch(() => undefined);
    await waitFor(() => setup.fake.calls === 1);
    const id = theOne();
    await crash();
    await ended("r1");
    expect(record(id)?.status).toBe("FAILED");
    expect(node.facts.get("replica", id)).toBeUndefined();
    setup.fake.before = () => Promise.resolve();
    await expect(create()).rejects.toThrow("interrupted");
    expect((await create("r2")).status).toBe("READY");
  });

  /** Puts the job back as if the process had died before it wrote the end of the operation. */
  async function reopen(operation_id: string, more = {}): Promise<void> {
    await node.worker.stop();
    await node.records.update("job", operation_id, (now) => ({
      ...now!,
      status: "RUNNING",
      phase: "REGISTERING",
      ...more,
    }));
  }

  it("a snapshot whose files and replica were complete is READY", async () => {
    const { snapshot_id: id, operation_id } = await create();
    await reopen(operation_id);
    await node.records.update("template", id, (now) => ({ ...now!, status: "CREATING" }));
    await crash();
    await ended("r1");
    expect(record(id)?.status).toBe("READY");
    expect(setup.fake.calls).toBe(1);
  });

  it("a snapshot whose record appears after its job has failed is FAILED", async () => {
    setup.fake.before = () => Promise.reject(new Error("no room"));
    await expect(create()).rejects.toThrow("no room");
    const id = theOne();
    const late = { ...record(id)!, status: "CREATING" as const, last_error: "" };
    await node.records.update("template", id, () => late);
    await waitFor(() => record(id)?.status === "FAILED");
    expect(record(id)?.last_error).toContain("no room");
  });

  it.each([
    ["while the disk could not be read", {}],
    ["after it was cancelled", { cancel_requested: true }],
  ])("a snapshot that was READY is kept when its operation is settled %s", async (_, more) => {
    const { snapshot_id: id, operation_id } = await create();
    await reopen(operation_id, more);
    await node.facts.update("replica", id, (now) => ({ ...now, status: "FAILED", kept: true }));
    await crash();
    await ended("r1");
    expect(setup.catalog.get(CLUSTER, "job", operation_id)?.value?.status).toBe("READY");
    expect(record(id)?.status).toBe("READY");
    expect(node.replicas.snapshot(id)).toBeDefined();
  });

  it("a snapshot that is READY is kept when the daemon stops before its operation is", async () => {
    const update = node.records.update.bind(node.records);
    let stopped: Promise<void> | undefined;
    node.records.update = async (kind, id, change, options) => {
      if (kind === "job" && record(theOne())?.status === "READY" && stopped === undefined) {
        stopped = node.worker.stop();
        throw new AppError("no_quorum", "no answer");
      }
      return update(kind, id, change, options);
    };
    void create().catch(() => undefined);
    await waitFor(() => stopped !== undefined);
    await stopped;
    expect(record(theOne())?.status).toBe("READY");
    expect(node.replicas.snapshot(theOne())).toBeDefined();
  });

  it("a rollback is FAILED before the switch, and READY with the right ref after it", async () => {
    const { snapshot_id: id } = await create();
    setup.fake.before = never;
    void rollback(id, "b1").catch(() => undefined);
    await waitFor(() => setup.fake.calls === 2);
    await crash();
    await ended("b1");
    expect(node.sandboxes.running("sb-1").info.snapshot_id).toBeUndefined();
    expect(node.refs.active()).toMatchObject([{ snapshot_id: "tpl-1" }]);

    setup.fake.before = () => Promise.resolve();
    setup.fake.after = never;
    void rollback(id, "b2").catch(() => undefined);
    await waitFor(() => setup.fake.sandboxes.get("sb-1")?.snapshotId === id);
    await crash();
    await ended("b2");
    expect((await rollback(id, "b2")).status).toBe("READY");
    expect(node.sandboxes.running("sb-1").info.snapshot_id).toBe(id);
    expect(node.refs.active()).toMatchObject([{ snapshot_id: id }]);
  });

  it("an operation that had not started is carried out", async () => {
    await node.worker.stop();
    void create().catch(() => undefined);
    await waitFor(() => [...node.records.list("job")].length === 1);
    await crash();
    await ended("r1");
    expect(record(theOne())?.status).toBe("READY");
  });

  it("an operation is FAILED after 15 minutes, which include the crash", async () => {
    await node.worker.stop();
    void create().catch(() => undefined);
    await waitFor(() => [...node.records.list("job")].length === 1);
    const [job] = [...node.records.list("job")];
    expect(Date.parse(job!.deadline_at) - Date.parse(job!.created_at)).toBeCloseTo(900_000, -3);
    const at = job!.created_at;
    await node.records.update("job", job!.job_id, (now) => ({ ...now!, deadline_at: at }));
    setup.fake.before = never;
    await crash();
    await ended("r1");
    const late = setup.catalog.get(CLUSTER, "job", job!.job_id)?.value;
    expect(late).toMatchObject({ status: "FAILED", error_code: "job_deadline_exceeded" });
    expect([...setup.fake.files]).toEqual([]);
    expect((await setup.fake.asDriver().list()).map(({ sandboxId }) => sandboxId)).toEqual([
      "sb-1",
    ]);
  });

  it("a snapshot is kept under another driver, and is READY again under its own", async () => {
    const { snapshot_id: id } = await create();
    const dir = join(setup.dir, "templates", id);
    await mkdir(dir, { recursive: true });
    setup.fake.name = "qemu";
    await crash();
    await waitFor(() => node.facts.get("replica", id)?.status === "FAILED");
    expect(node.facts.get("replica", id)?.error_message).toMatch(/driver rootfs/);
    await node.records.update("template", id, (now) => ({ ...now!, status: "FAILED" }));
    expect(setup.fake.files.has(dir)).toBe(true);
    expect(existsSync(dir)).toBe(true);
    setup.fake.name = "rootfs";
    await crash();
    await waitFor(() => record(id)?.status === "READY");
    expect(node.reads.readyNodes(id)).toEqual([NODE]);
    expect(setup.fake.files.has(dir)).toBe(true);
    expect((await rollback(id)).status).toBe("READY");
  });

  it("a snapshot whose files are gone is FAILED and marked for cleanup", async () => {
    const { snapshot_id: id } = await create();
    await node.worker.stop();
    setup.fake.files.delete(join(setup.dir, "templates", id));
    await crash();
    await waitFor(() => node.facts.get("replica", id)?.status === "FAILED");
    expect(node.facts.get("replica", id)).toMatchObject({ cleanup_required: true });
    expect(() => node.reads.readyNodes(id)).toThrow("no ready replica");
  });
});

describe("deleting a snapshot", () => {
  it("returns READY at 100 percent, and snapshot_not_found for a repeated request", async () => {
    const { snapshot_id: id } = await create();
    const removed = await node.snapshots.remove(id, { request_id: "d1" }, CONTEXT);
    expect(removed).toMatchObject({ operation: "DELETE", status: "READY", progress: 100 });
    const again = node.snapshots.remove(id, { request_id: "d1" }, CONTEXT);
    await expect(again).rejects.toMatchObject({ code: "snapshot_not_found" });
  });

  it("finds nothing for the second of two concurrent requests", async () => {
    const { snapshot_id: id } = await create();
    const both = ["d1", "d2"].map((request_id) =>
      node.snapshots.remove(id, { request_id }, CONTEXT),
    );
    const [first, second] = await Promise.allSettled(both);
    expect(first?.status).toBe("fulfilled");
    expect(second).toMatchObject({ reason: { code: "snapshot_not_found" } });
  });

  it("is reported as FAILED, and leaves its job, when the records cannot be changed", async () => {
    const { snapshot_id: id } = await create();
    vi.spyOn(node.records, "update").mockRejectedValueOnce(new AppError("no_quorum"));
    const removed = node.snapshots.remove(id, { request_id: "d1" }, CONTEXT);
    await expect(removed).rejects.toMatchObject({ code: "no_quorum" });
    expect(node.endedOperations).toContain("DELETE FAILED");
    expect([...node.records.list("job")].find((job) => job.request_id === "d1")).toMatchObject({
      operation: "SNAPSHOT_DELETE",
      status: "FAILED",
      phase: "DELETING",
    });
  });

  it("refuses a template's id, and a request id that another request has used", async () => {
    const wrong = node.snapshots.remove("tpl-1", {}, CONTEXT);
    await expect(wrong).rejects.toMatchObject({ code: "snapshot_not_found" });
    const { snapshot_id: id } = await create("r1");
    const used = node.snapshots.remove(id, { request_id: "r1" }, CONTEXT);
    await expect(used).rejects.toMatchObject({ code: "request_id_conflict" });
  });
});
