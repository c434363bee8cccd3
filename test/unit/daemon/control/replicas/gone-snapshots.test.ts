/** Tests the status of snapshots and templates whose replicas are gone, or not heard of yet. */
import { afterEach, beforeEach, expect, test } from "vitest";
import { PlacementWorker } from "../../../../../src/daemon/control/replicas/placement.ts";
import { createLeaderships } from "../../../../../src/daemon/control/records/leaderships.ts";
import { createNodes } from "../../../../../src/daemon/control/records/nodes.ts";
import { createRecords, type Records } from "../../../../../src/daemon/control/records/records.ts";
import type { TemplateRecord } from "../../../../../src/domain/index.ts";
import { artifactRecord } from "../../../../support/catalog-services.ts";
import { MemberNet, type Member } from "../../../../support/members.ts";
import { replicaEntry, templateValue } from "../../../../support/storage.ts";
import { createQueues } from "../../../../support/work.ts";

let net: MemberNet;
let a: Member;
let b: Member;
let records: Records;
let placement: PlacementWorker;
let isInTouch: boolean;

beforeEach(async () => {
  net = new MemberNet();
  a = await net.found("a");
  b = await net.join(a, "b");
  await net.until("two voters", () => a.config().voters.nodes.length === 2);
  const { catalog, cluster, clock, log } = a;
  records = createRecords(catalog, cluster.registers);
  isInTouch = true;
  placement = new PlacementWorker({
    queues: createQueues(clock),
    onDemand: { templates: () => [] },
    repairAfterMs: 0,
    catalog,
    records,
    clock,
    isInTouch: () => isInTouch,
    nodes: createNodes(catalog, cluster.members, cluster.liveness),
    leaderships: createLeaderships(cluster.elections, clock, log),
  });
  placement.queue.start();
});
afterEach(async () => {
  void placement.queue.stop();
  await net.stop();
});

const snapshot = () => records.get("template", "snap-1");

/**
 * Makes a snapshot that is READY on `nodes`. Only the members in `told` have published their fact.
 */
async function make(nodes: string[], reported: readonly Member[]): Promise<void> {
  const placement = { desired_nodes: nodes, distribution_scope: nodes };
  const value: TemplateRecord = { ...templateValue("snap-1"), kind: "snapshot", ...placement };
  await net.run(records.update("template", "snap-1", () => value));
  for (const { catalog, name } of reported) await catalog.merge([replicaEntry("snap-1", name, 1)]);
  await net.line.run(5_000);
  expect(snapshot()).toMatchObject({ status: "READY", desired_nodes: nodes });
}

const remove = (name: string) => net.run(a.cluster.admission.removeMember(name));

test("it is FAILED while the node with its files is gone, and READY afterwards", async () => {
  await make(["b"], [b]);
  await remove("b");
  await net.until("it to fail", () => snapshot()?.status === "FAILED");
  expect(snapshot()?.last_error).toContain("its files are only on b, no longer in the cluster");
  expect(snapshot()?.desired_nodes).toEqual(["b"]);
  const again = await net.join(a, "b");
  await again.catalog.merge([replicaEntry("snap-1", "b", 2)]);
  await net.until("it to be back", () => snapshot()?.status === "READY");
  expect(snapshot()).toMatchObject({ last_error: "", desired_nodes: ["b"] });
});

test("it stays READY when another node also has it", async () => {
  await make(["a", "b"], [a, b]);
  await remove("b");
  await net.until("the node to be forgotten", () => snapshot()?.desired_nodes.length === 1);
  expect(snapshot()).toMatchObject({ status: "READY", desired_nodes: ["a"] });
});

test("a new snapshot is not lost while its node has not yet published its fact", async () => {
  await make(["b"], []);
  await b.catalog.merge([replicaEntry("snap-1", "b", 1)]);
  await net.line.run(5_000);
  expect(snapshot()).toMatchObject({ status: "READY", last_error: "" });
});

test("a node that is out of sync does not declare a snapshot lost", async () => {
  await make(["b"], [b]);
  isInTouch = false;
  await remove("b");
  await net.line.run(10_000);
  expect(snapshot()?.status).toBe("READY");
  isInTouch = true;
  await net.until("it to fail", () => snapshot()?.status === "FAILED");
});

const template = () => records.get("template", "tpl-1");

async function makeUnheardTemplate(): Promise<void> {
  const value = { ...templateValue("tpl-1"), artifact_id: "rfs-1", desired_nodes: ["a", "b"] };
  await net.run(records.update("template", "tpl-1", () => value));
  await net.line.run(10_000);
}

test("a template is not failed by a node that has its record before its replicas", async () => {
  await makeUnheardTemplate();
  expect(template()?.status).toBe("READY");
});

test("a node that is catching up does not lower a template's status until it has all", async () => {
  isInTouch = false;
  await a.catalog.merge([replicaEntry("tpl-1", "a", 1)]);
  await makeUnheardTemplate();
  expect(template()?.status).toBe("READY");
  isInTouch = true;
  await net.until("a lower status", () => template()?.status === "PARTIALLY_READY");
});

test("a template without a replica fails when its artifact is lost as well", async () => {
  const lost = { ...artifactRecord("rfs-1"), status: "FAILED" } as const;
  await net.run(records.update("artifact", "rfs-1", () => lost));
  await makeUnheardTemplate();
  expect(template()?.status).toBe("FAILED");
});
