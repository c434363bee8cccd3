/** Opens guests that the previous release has stored, at another path and with new guest files. */
import { join } from "node:path";
import { afterAll, beforeEach, expect, it, onTestFinished } from "vitest";
import { TestDaemon, type Row } from "../../support/daemon.ts";
import { fetchSandbox } from "../../support/fetch-sandbox.ts";
import { runShell } from "../../support/guest-shell.ts";
import { Customer } from "../../support/projects.ts";
import { Fleet, must } from "../fleet.ts";
import { ASK, act, mount, storeGuests } from "./stored-guests.ts";

const LISTS = [
  ...["sandboxes?cluster=true", "snapshots", "templates", "tags", "projects"],
  ...["volumes", "volumes/acme%2Fdata/snapshots"],
];
/** Fields that depend on the file system's blocks, the clock or the run. */
const VOLATILE = /^(.*disk_bytes|used_bytes|last_used_at|compat_checked_unix|pid|warning)$/;
/** The file cache is part of the saved memory, and would hide a lost disk or volume. */
const READ_NOTES = `busybox sync; echo 3 > /proc/sys/vm/drop_caches || exit
  cat /dev/shm/note /root/note /data/note; [ ! -e /dev/shm/ask ] || ${ASK}`;

let fleet: Fleet;
let stored: Awaited<ReturnType<typeof storeGuests>>;
let listed: Row;
let ops: Customer, acme: Customer, sdk: Customer, zeta: Customer;

async function readLists(caller: Customer): Promise<Row> {
  const lists: Row = {};
  for (const path of LISTS) lists[path] = await caller.items(`/v1/${path}`);
  const text = JSON.stringify(lists, (key, value: unknown) =>
    VOLATILE.test(key) ? undefined : value,
  );
  return JSON.parse(text) as Row;
}

async function storeAndUpgrade(): Promise<void> {
  fleet = await Fleet.make();
  const [first] = await fleet.addVoters("qemu");
  stored = await storeGuests(fleet);
  const exported = await first.cli([
    "tpl",
    "export",
    "acme/private",
    "-o",
    join(fleet.dir, "bundle"),
  ]);
  expect(exported).toMatchObject({ code: 0 });
  listed = await readLists(stored.callers.ops);

  await Promise.all(fleet.nodes.map((node) => node.stop()));
  for (const [index, node] of fleet.nodes.entries()) {
    await fleet.installGuest(node, "present");
    fleet.nodes[index] = await node.moved();
  }
  await fleet.upgradeTogether();
  const reconnect = ({ token }: Customer) => new Customer(fleet.nodes[0]!, token);
  ops = reconnect(stored.callers.ops);
  acme = reconnect(stored.callers.acme);
  sdk = reconnect(stored.callers.sdk);
  zeta = reconnect(stored.callers.zeta);
}

let upgraded: Promise<void> | undefined;
// `expect.poll` does not work in `beforeAll`.
beforeEach(() => (upgraded ??= storeAndUpgrade()));
afterAll(() => fleet.remove());

/** The output of READ_NOTES in a guest that has kept its memory, when asked for the nth time. */
const notes = (text: string, { nth = 2, hasVolume = true } = {}): string =>
  `${text} in memory\n${text} on disk\n${hasVolume ? `${text} on the volume\n` : ""}${text} ${nth}\n`;
const ORIGIN_NOTES = notes("origin", { hasVolume: false });

async function notesAfter(caller: Customer, sandbox: string, action: string, body?: Row) {
  await act(caller, sandbox, action, body);
  return caller.shell(sandbox, READ_NOTES);
}

/** Runs the script in a new sandbox, which is then deleted. */
async function runOnce(caller: Customer, template_id: string, script: string, more: Row = {}) {
  const { sandbox_id } = await caller.json("POST", "/v1/sandboxes", { template_id, ...more });
  const output = await caller.shell(String(sandbox_id), script);
  await caller.json("DELETE", `/v1/sandboxes/${String(sandbox_id)}`);
  return output;
}

it("lists everything with every field as before, and finds no replica stale", async () => {
  await expect.poll(() => readLists(ops), { timeout: 30_000 }).toMatchObject(listed);
  await fleet.expectCompatible();
});

it("resumes a sandbox with two layers of memory, and pauses it again", async () => {
  expect(await notesAfter(acme, "twice", "resume")).toBe(notes("twice"));
  const script = "cat /dev/shm/second /data/day; echo $COLOUR $GREETING";
  expect(await acme.shell("twice", script)).toBe("second layer\ntuesday\ngreen hello\n");
  expect(await fetchSandbox(await acme.json("GET", "/v1/sandboxes/twice"), "/")).toBe("web\n");
  await act(acme, "twice", "pause");
  expect(await notesAfter(acme, "twice", "resume")).toBe(notes("twice", { nth: 3 }));
});

it("creates a volume from a volume's snapshot", async () => {
  await acme.json("POST", "/v1/volumes", { name: "trial", from: "data:monday" });
  expect(await runOnce(acme, "web", "cat /data/day", mount("trial"))).toBe("monday\n");
});

it("resumes a sandbox and its fork, each with its own memory", async () => {
  for (const sandbox of ["origin", stored.fork]) {
    expect(await notesAfter(sdk, sandbox, "resume")).toBe(ORIGIN_NOTES);
    expect(await sdk.shell(sandbox, "cat /dev/shm/second")).toBe(`only in ${sandbox}\n`);
  }
});

it("runs a snapshot on both of its nodes, and rolls its sandbox back", async () => {
  const { snapshot: snapshot_id } = stored;
  for (const node of ["n0", "n1"]) {
    const script = `${READ_NOTES}; cat /dev/shm/second`;
    expect(await runOnce(acme, snapshot_id, script, { node })).toBe(ORIGIN_NOTES);
  }
  expect(await notesAfter(acme, "origin", "rollback", { snapshot_id })).toBe(ORIGIN_NOTES);
});

it("wakes a sleeping sandbox for a command", async () => {
  expect(await ops.shell("sleeper", READ_NOTES)).toBe(notes("sleeper"));
});

it("boots a sandbox that was paused without its memory", async () => {
  expect(await notesAfter(ops, "cold", "resume")).toBe("cold on disk\n");
});

it("boots a stopped sandbox, which then fills its project's quota", async () => {
  expect(await notesAfter(zeta, "stopped", "start")).toBe(
    "stopped on disk\nstopped on the volume\n",
  );
  expect(await zeta.code("POST", "/v1/sandboxes", { template_id: "web" })).toBe("quota_exceeded");
});

it("resumes a moved sandbox, and moves it back", async () => {
  expect(await notesAfter(ops, "moved", "resume")).toBe(notes("moved"));
  expect(await notesAfter(ops, "moved", "move", { node: "n0" })).toBe(notes("moved", { nth: 3 }));
  expect(await ops.json("GET", "/v1/sandboxes/moved")).toMatchObject({ node_id: "n0" });
});

it("resumes a resized sandbox with its size", async () => {
  expect(await notesAfter(ops, "resized", "resume")).toBe(notes("resized"));
  const size = await ops.shell("resized", "busybox nproc; head -n 1 /proc/meminfo");
  expect(size).toMatch(/^2\nMemTotal: +2\d{5} kB/);
});

it("resumes a sandbox that reads its image on demand", async () => {
  expect(await notesAfter(ops, "reader", "resume")).toBe(notes("reader"));
  expect(await ops.shell("reader", "cat /www/index.html")).toBe("lazy\n");
});

it("starts every template for those who may use it", async () => {
  const [page, node] = ["cat /www/index.html", stored.onDemandNode];
  expect(await runOnce(ops, "web:v1.0", `${page}; echo $GREETING`)).toBe("web\nhello\n");
  expect(await runOnce(ops, "lazy", page, { node })).toBe("lazy\n");
  expect(await runOnce(acme, "private", page)).toBe("private\n");
  expect(await runOnce(acme, "zeta/common", page, { node })).toBe("common\n");
  expect(await zeta.code("GET", "/v1/templates/acme%2Fprivate")).toBe("template_not_found");
  expect(await sdk.code("POST", "/v1/sandboxes", { template_id: "private" })).toBe("forbidden");
});

it("imports a bundle into an empty node, and starts it there", async () => {
  const empty = await TestDaemon.make("qemu");
  onTestFinished(() => empty.remove());
  await empty.start();
  const members = (await ops.json("GET", "/v1/cluster"))["members"] as Row[];
  const trust = members.flatMap((member) => ["--trust", String(member["peer_id"])]);
  const imported = await empty.cli(["import", join(fleet.dir, "bundle"), ...trust, "--wait"]);
  expect(imported).toMatchObject({ code: 0 });
  await must(empty, "POST", "/v1/sandboxes", { template_id: "private", name: "imported" });
  expect(await runShell(empty, "imported", "cat /www/index.html")).toBe("private\n");
});

it("continues a durable sandbox and a copied volume on their node", async () => {
  expect(await notesAfter(acme, "durable", "resume")).toBe(notes("durable"));
  expect(await runOnce(ops, "web", READ_NOTES, mount("ledger"))).toBe("ledger on the volume\n");
});

it("continues a durable sandbox and a copied volume after the loss of their node", async () => {
  await fleet.nodes[2]!.remove();
  await expect.poll(() => act(acme, "orphan", "resume")).toMatchObject({ status: "RUNNING" });
  expect(await acme.shell("orphan", READ_NOTES)).toBe(notes("orphan"));
  await expect
    .poll(() => runOnce(ops, "web", READ_NOTES, mount("journal")))
    .toBe("journal on the volume\n");
  expect(fleet.complaints()).toEqual([]);
});
