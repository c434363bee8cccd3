/** Tests the counting of usage over a real catalog, with a clock that the test moves. */
import { expect, test, vi } from "vitest";
import { readUsage } from "../../../../../src/daemon/control/backups/read.ts";
import { HOUR_MS, LIMITS } from "../../../../../src/domain/index.ts";
import { BEGIN, backUp, makeHost, type Handler, type Host } from "./usage-host.ts";

const MIB = 1024 ** 2;

test("the time before a resize counts with the earlier size", async () => {
  const { set, pass, items } = await makeHost();
  set("RUNNING");
  pass(10);
  set("RUNNING", "acme", { memory_mib: 300 });
  pass(1);
  set("DELETED");
  expect(await items()).toMatchObject([{ sandbox_seconds: 11, memory_mib_seconds: 1_300 }]);
});

test("running time is divided among periods, and stays after the deletion", async () => {
  const { set, pass, items } = await makeHost();
  set("RUNNING");
  pass(2_400);
  set("PAUSED");
  pass(500);
  set("RUNNING");
  set("RUNNING", "other");
  pass(100);
  set("DELETED");
  pass(50);
  expect(await items({ period: "month" })).toMatchObject([
    { project: "acme", period_start: "2026-01-01T00:00:00.000Z", sandbox_seconds: 1_800 },
    { project: "acme", period_start: "2026-02-01T00:00:00.000Z", sandbox_seconds: 700 },
    { project: "other", sandbox_seconds: 150 },
  ]);
  expect(await items({ project: "acme" })).toMatchObject([
    { sandbox_seconds: 2_500, cpu_seconds: 5_000, memory_mib_seconds: 250_000 },
  ]);
  expect(await items({ until: "2026-02-01" })).toMatchObject([{ sandbox_seconds: 1_800 }]);
  await expect(items({ until: "2025-01-01" })).rejects.toThrow("must be before until");
});

test("a sleeping sandbox counts with its time, but without processors and memory", async () => {
  const { set, pass, items } = await makeHost();
  set("RUNNING");
  pass(10);
  set("RUNNING", "acme", { asleep_since: "2026-01-31T23:30:10Z" });
  pass(100);
  set("RUNNING");
  pass(5);
  expect(await items()).toMatchObject([
    { sandbox_seconds: 115, cpu_seconds: 30, memory_mib_seconds: 1_500 },
  ]);
});

test("the next daemon counts time, disk and traffic since the checkpoint exactly once", async () => {
  const { host, set, pass, meter, boot } = await makeHost();
  set("RUNNING");
  host.disk = { acme: 10 * MIB };
  await meter.update();
  pass(60);
  host.sent = 1_000;
  await meter.update();
  pass(40);
  host.sent = 1_500;
  const { items } = await boot();
  expect(await items()).toMatchObject([
    { sandbox_seconds: 100, disk_mib_seconds: 1_000, network_out_bytes: 1_500 },
  ]);
  // A new filter counts from 0.
  host.sent = 200;
  expect(await items()).toMatchObject([{ network_out_bytes: 1_700 }]);
});

test("neither a clock that is set nor a failed write changes the sum", async () => {
  const { clock, catalog, set, pass, meter, items } = await makeHost();
  set("RUNNING");
  pass(10);
  vi.spyOn(catalog, "merge").mockRejectedValueOnce(new Error("the disk is full"));
  await meter.update();
  clock.time += 5 * HOUR_MS;
  pass(10);
  expect(await items()).toMatchObject([{ sandbox_seconds: 20 }]);
});

test("a member's usage counts once while it has a copy, and stays when it is removed", async () => {
  const members = new Map<string, Handler>();
  const [a, b] = [await makeHost("a", members), await makeHost("b", members)];
  for (const node of [a, b]) node.set("RUNNING");
  for (const seconds of [7_200, 100]) {
    for (const node of [a, b]) node.pass(seconds);
    await b.meter.update();
    await a.reports.copy();
  }
  b.pass(5);
  expect(await a.items()).toMatchObject([{ sandbox_seconds: 2 * 7_300 + 5 }]);
  members.delete("b");
  expect(await a.items()).toMatchObject([{ sandbox_seconds: 2 * 7_300 }]);
});

test("rows are deleted when they are too old", async () => {
  const { clock, set, pass, ledger, items } = await makeHost();
  set("RUNNING");
  pass(3_600);
  set("DELETED");
  await items();
  pass(LIMITS.usageKeptMs / 1_000);
  await ledger.trim(BEGIN);
  expect(await items()).toMatchObject([{ sandbox_seconds: 3_600 }]);
  await ledger.trim(clock.now());
  expect(await items()).toMatchObject([{ sandbox_seconds: 1_800 }]);
});

async function use(host: Host, seconds: number): Promise<void> {
  host.set("RUNNING");
  host.pass(seconds);
  host.set("DELETED");
  await host.meter.update();
}

test("a backup has each member's usage once, and no restore counts it twice", async () => {
  const members = new Map<string, Handler>();
  const [a, b] = [await makeHost("a", members), await makeHost("b", members)];
  await use(a, 100);
  await use(b, 20);
  await a.reports.copy();
  await use(b, 3);
  const backup = await backUp(a);
  expect(backup).toMatchObject({ usage: { rows: 2 }, header: { warnings: [] } });
  await use(a, 1_000);
  for (const node of [a, b, a]) await node.reports.restore(readUsage(backup));
  for (const node of [a, b]) await node.reports.copy();
  expect(await a.items()).toMatchObject([{ sandbox_seconds: 1_123 }]);

  // The new node has the name of a lost node, and counts in the same hour.
  const fresh = await makeHost("a");
  await use(fresh, 7);
  for (let count = 0; count < 2; count++) await fresh.reports.restore(readUsage(backup));
  expect(await fresh.items()).toMatchObject([{ sandbox_seconds: 130, cpu_seconds: 260 }]);
});

test("restored usage outlives the restoring node, also at a member that joins later", async () => {
  const lost = await makeHost();
  await use(lost, 100);
  const members = new Map<string, Handler>();
  const a = await makeHost("a", members);
  await a.reports.restore(readUsage(await backUp(lost)));
  const b = await makeHost("b", members);
  await b.reports.copy();
  b.pass(1);
  expect(await b.items()).toMatchObject([{ sandbox_seconds: 100 }]);
  members.delete("a");
  expect(await b.items()).toMatchObject([{ sandbox_seconds: 100 }]);
});

test("a backup names a member that does not respond, and has the copy of its usage", async () => {
  const members = new Map<string, Handler>();
  const [a, b] = [await makeHost("a", members), await makeHost("b", members)];
  await use(b, 20);
  await a.reports.copy();
  members.set("b", () => Promise.reject(new Error("no route")));
  const warnings = [
    expect.stringContaining("the usage of b is missing, or only known from a copy"),
  ];
  expect(await backUp(a)).toMatchObject({ usage: { rows: 1 }, header: { warnings } });
});
