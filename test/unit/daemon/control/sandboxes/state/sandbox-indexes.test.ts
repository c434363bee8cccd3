/** The indexes by volume and by project agree with a pass over all sandboxes. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { beforeEach, expect, onTestFinished, test } from "vitest";
import { reportHoldings } from "../../../../../../src/daemon/control/quotas/claims.ts";
import { restingHolding } from "../../../../../../src/daemon/control/quotas/holdings.ts";
import { VolumeIndex } from "../../../../../../src/daemon/control/sandboxes/state/volume-index.ts";
import {
  CLUSTER,
  qualifiedName,
  type DriverSnapshot,
  type RuntimeDriver,
} from "../../../../../../src/domain/index.ts";
import { aSandbox } from "../../../../../support/fake-http-service.ts";
import { FakeDriver, openMemoryCatalog, startNode } from "../../../../../support/snapshot-node.ts";
import { templateValue } from "../../../../../support/storage.ts";

let diskBytes: number;

class MeasuringDriver extends FakeDriver {
  override asDriver(): RuntimeDriver {
    const unchanged = async () => ({ changed: [], removed: [], size: 0 });
    const disks = {
      measure: async () => diskBytes,
      takeSizeChanges: unchanged,
      takeGuestChanges: unchanged,
      suspend: async () => undefined,
      resume: async () => undefined,
      flush: async () => undefined,
      hasUnflushedVolumes: async () => false,
      stop: async () => undefined,
      stopProcess: async () => undefined,
    };
    return { ...super.asDriver(), disks };
  }
}

let node: Awaited<ReturnType<typeof startNode>>;
let restart: () => Promise<void>;

beforeEach(async () => {
  const dir = await mkdtemp(join(tmpdir(), "templatecenter-indexes-"));
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
  const [catalog, fake] = [await openMemoryCatalog(), new MeasuringDriver()];
  const value = templateValue("tpl-1");
  await catalog.merge([{ owner: CLUSTER, kind: "template", id: "tpl-1", version: 1, value }]);
  diskBytes = 4_096;
  restart = async () => void (node = await startNode(catalog, fake, dir));
  await restart();
});

const run = (id: string, project: string, dir = "template") =>
  node.sandboxes.run({
    request: { template_id: "tpl-1", sandbox_id: id },
    templateId: "tpl-1",
    effective: { template_id: "tpl-1" },
    snapshot: { templateId: "tpl-1", dir } as DriverSnapshot,
    startedBy: { project },
  });

/** Includes a claim for the disk of the sandbox `one`, with which that sandbox counts once. */
function expectUse(used: { sandboxes: number; disk_bytes: number }): void {
  const claim = restingHolding({ sandbox_id: "one", status: "PAUSED" }, 5_000);
  const summed = node.sandboxes.sumHoldings("red", new Set([claim.key]));
  const listed = node.sandboxes.holdings().filter(({ project }) => project === "red");
  expect(summed.length).toBeLessThanOrEqual(2);
  expect(reportHoldings([...summed, claim])).toEqual(reportHoldings([...listed, claim]));
  expect(reportHoldings([...summed, claim]).used).toMatchObject(used);
}

test("a project's sum follows starts, measurements, pauses, deletions and a restart", async () => {
  for (const id of ["one", "two", "three"]) await run(id, "red");
  await run("other", "blue");
  await expect(run("failed", "red", "broken")).rejects.toThrow("does not start");
  expectUse({ sandboxes: 3, disk_bytes: 5_000 });
  expect(await node.sandboxes.measureDisks("red")).toHaveLength(3);
  expectUse({ sandboxes: 3, disk_bytes: 5_000 + 2 * 4_096 });
  diskBytes = 8_192;
  await node.sandboxes.lifecycle.pause("one", {});
  expectUse({ sandboxes: 2, disk_bytes: 8_192 + 2 * 4_096 });
  await node.sandboxes.remove("two");
  expectUse({ sandboxes: 1, disk_bytes: 8_192 + 4_096 });
  await restart();
  await node.sandboxes.measureDisks("red");
  expectUse({ sandboxes: 1, disk_bytes: 2 * 8_192 });
  for (const id of ["one", "three"]) await node.sandboxes.remove(id);
  expect(node.sandboxes.sumHoldings("red", new Set())).toEqual([]);
});

test("a volume's sandboxes follow a change of their mounts, a restart and a deletion", async () => {
  const list = () => node.sandboxes.listByVolume(qualifiedName("red", "data"));
  for (const id of ["one", "two"]) await run(id, "red");
  expect(list()).toEqual([]);
  const mounts = [{ name: "data", path: "/data" }];
  await node.sandboxes.update("one", () => ({ fields: { deferred_mounts: mounts } }));
  expect(list()).toMatchObject([{ sandbox_id: "one" }]);
  await restart();
  expect(list()).toMatchObject([{ sandbox_id: "one" }]);
  await node.sandboxes.remove("one");
  expect([list(), node.sandboxes.listByVolume()]).toEqual([[], []]);
});

test("every way to name a volume counts, within the volume's project", () => {
  const index = new VolumeIndex();
  const data = [{ name: "data", path: "/data" }];
  const disk = aSandbox({ sandbox_id: "disk", volumes: data });
  const others = [
    { sandbox_id: "mount", mounts: data },
    { sandbox_id: "temporary", mounts: data, purpose: "volume" },
    { sandbox_id: "served", served_volumes: ["cache", "data"] },
    { sandbox_id: "foreign", project: "blue", volumes: data },
    { sandbox_id: "plain" },
  ];
  for (const info of [disk, ...others.map(aSandbox)]) index.set(info);
  expect(index.listSharing(disk)).toEqual(["disk", "mount", "temporary", "served"]);
  expect(index.list()).toEqual(["disk", "mount", "temporary", "served", "foreign"]);
  index.set(aSandbox({ sandbox_id: "served" }));
  expect(index.list("cache")).toEqual([]);
});
