/**
 * A sandbox's snapshot may exist on one node only. Tests what a node survives without losing it.
 */
import { mkdir, readFile, rename, rm, writeFile } from "node:fs/promises";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, describe, expect, it, onTestFinished } from "vitest";
import { CLUSTER } from "../../../../../src/domain/index.ts";
import {
  CONTEXT,
  NODE,
  openMemoryCatalog,
  startNode,
  startWithSandbox,
} from "../../../../support/snapshot-node.ts";
import { waitFor } from "../../../../support/storage.ts";
import { runOnce } from "../../../../support/work.ts";

type Setup = Awaited<ReturnType<typeof startWithSandbox>>;
let setup: Setup;
let node: Setup["node"];
let id: string;
/** The folder of the snapshot. */
let dir: string;

const stop = async () => {
  await node.worker.stop();
  await node.replicas.stop();
};
/** Stops the daemon, calls `meanwhile`, and starts it again. */
const restart = async (meanwhile: () => unknown = () => undefined, catalog = setup.catalog) => {
  await stop();
  await meanwhile();
  setup = { ...setup, catalog };
  node = await startNode(catalog, setup.fake, setup.dir);
};
const replica = () => node.facts.get("replica", id);
const record = () => node.records.get("template", id);

beforeEach(async () => {
  setup = await startWithSandbox();
  node = setup.node;
  const made = node.snapshots.create("sb-1", { request_id: "r1" }, CONTEXT);
  // The fake driver does not create the folder itself.
  setup.fake.before = async () => {
    const [job] = [...node.records.list("job")];
    id = job?.resource_id ?? "";
    dir = join(setup.dir, "templates", id);
    await mkdir(dir, { recursive: true });
  };
  await made;
  await runOnce(node.own);
  onTestFinished(async () => {
    await stop();
    await rm(setup.dir, { recursive: true, force: true });
  });
});

describe("a sandbox's snapshot", () => {
  it("is kept while its files cannot be read, and is READY when they can", async () => {
    await restart(() => setup.fake.files.delete(dir));
    expect(replica()).toMatchObject({ status: "FAILED", kept: true });
    expect(replica()?.error_message).toMatch(/is kept on a and cannot be started now: its files/);
    expect(existsSync(dir)).toBe(true);
    setup.fake.files.add(dir);
    await node.replicas.reconcile();
    await waitFor(() => node.replicas.snapshot(id) !== undefined);
    await runOnce(node.own);
    expect(replica()).toMatchObject({ status: "READY" });
    expect(replica()?.kept).toBeUndefined();
    expect(setup.fake.files.has(dir)).toBe(true);
  });

  it("moves with the data folder", async () => {
    const moved = `${setup.dir}-moved`;
    await stop();
    await rename(setup.dir, moved);
    setup.fake.files.delete(dir);
    dir = join(moved, "templates", id);
    setup.fake.files.add(dir);
    setup = { ...setup, dir: moved };
    node = await startNode(setup.catalog, setup.fake, moved);
    expect(replica()).toMatchObject({ status: "READY" });
    expect(node.replicas.snapshot(id)?.dir).toBe(dir);
  });

  it("gets its record back from the sidecar in its folder when the catalog is lost", async () => {
    const before = record();
    await restart(() => undefined, await openMemoryCatalog());
    expect(record()).toMatchObject({
      kind: "snapshot",
      status: "READY",
      desired_nodes: [NODE],
      request: before?.request,
      origin_sandbox_id: "sb-1",
      created_at: before?.created_at,
    });
    expect(replica()).toMatchObject({ status: "READY" });
    expect(node.replicas.snapshot(id)?.dir).toBe(dir);
  });

  it("adds its node to the record again when that was removed", async () => {
    await node.records.update("template", id, (now) => ({
      ...now!,
      desired_nodes: ["b"],
      distribution_scope: ["b"],
    }));
    await runOnce(node.own);
    expect(record()).toMatchObject({ desired_nodes: ["a", "b"], distribution_scope: ["a", "b"] });
    expect(setup.fake.files.has(dir)).toBe(true);
  });

  it("is deleted when the node learns of the deletion later", async () => {
    await restart(() =>
      setup.catalog.merge([
        {
          owner: CLUSTER,
          kind: "template",
          id,
          version: (setup.catalog.get(CLUSTER, "template", id)?.version ?? 0) + 1,
        },
      ]),
    );
    await waitFor(() => !setup.fake.files.has(dir));
    expect(record()).toBeUndefined();
  });

  it("is kept even without a sidecar, with a warning", async () => {
    await restart(() => rm(join(dir, ".record.json")), await openMemoryCatalog());
    expect(record()).toBeUndefined();
    expect(existsSync(dir)).toBe(true);
    const warned = node.log.lines.filter(({ level }) => level === "warn");
    expect(warned).toContainEqual(expect.objectContaining({ fields: { dir } }));
  });

  it("keeps its sidecar up to date, and replaces a damaged one", async () => {
    const sidecar = join(dir, ".record.json");
    const status = async () =>
      (JSON.parse(await readFile(sidecar, "utf8")) as { record: { status: string } }).record.status;
    expect(await status()).toBe("READY");
    await restart(() => writeFile(sidecar, '{"format":1,'));
    expect(replica()).toMatchObject({ status: "READY" });
    expect(await status()).toBe("READY");
  });
});
