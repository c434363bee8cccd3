/** Snapshots, rollbacks and commits of a sandbox with anonymous volumes, with real guests. */
import { mkdir, readFile, readdir, rename, rm, truncate } from "node:fs/promises";
import { join } from "node:path";
import { execa } from "execa";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { callsWith } from "../support/customers.ts";
import type { Row } from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { scaled } from "../support/time-scale.ts";
import { a, b, cli, sh, tryCli, useVolumePair } from "./setup/volume-pair.ts";

useVolumePair();
let firstId: string;

const INNER = "/data/it's inside";
const anonymous = (name: string, path: string) => ({
  name,
  path,
  anonymous: true,
  create: { size_bytes: 2 ** 25 },
});
const FILES = `/data/row "${INNER}/row" /row`;
/** The page cache is a part of the saved memory, and would hide a wrong disk. */
const READ_FILES = `sync; echo 3 > /proc/sys/vm/drop_caches; cat ${FILES}`;
const read = (id: string) => sh(id, READ_FILES);
const write = (id: string, word: string) =>
  sh(id, `for file in ${FILES}; do echo ${word} > "$file"; done; sync`);
const thrice = (word: string) => `${word}\n`.repeat(3);
const countVolumes = async () => (await cli("volume", "list", "-q")).trim().split("\n").length;

async function takeSnapshot(...flags: string[]): Promise<string> {
  const created = JSON.parse(await cli("snapshot", "create", "db", "--json", ...flags)) as Row;
  return String(created["snapshot_id"]);
}

/** Starts a sandbox, reads its files, and deletes the sandbox. */
async function readCopy(...args: string[]): Promise<string> {
  await cli("sandbox", "run", "--name", "copy", ...args);
  return read("copy").finally(() => cli("rm", "-f", "copy"));
}

beforeAll(async () => {
  const mounts = [anonymous("inner", INNER), anonymous("outer", "/data")];
  const request = { template_id: "web", node: "self", name: "db", mounts };
  expect(await a.request("POST", "/v1/sandboxes", request)).toMatchObject({ status: 201 });
  await write("db", "saved");
  await sh("db", "echo unflushed > /data/late; echo memory > /dev/shm/note");
  firstId = await takeSnapshot("--name", "first");
  await write("db", "later");
});

test("the volumes follow rollbacks, boots, deliveries, backups and commits", async () => {
  await cli("volume", "resize", "outer", "128MiB");
  await cli("snapshot", "rollback", "db", "first");
  expect(await read("db")).toBe(thrice("saved"));
  await sh("db", "fallocate -l 100M /data/large && rm /data/large");
  await write("db", "next");
  await a.kill();
  await a.start();
  await cli("sandbox", "pause", "db");
  await cli("sandbox", "resume", "db");
  expect(await read("db")).toBe(thrice("next"));

  // A rollback is refused while another sandbox needs a volume.
  await cli("run", "-d", "--name", "other", "-v", "outer:/data:share", "web", "sleep", "600");
  const refused = await tryCli(a, "snapshot", "rollback", "db", "first");
  expect(refused.stderr).toContain("a rollback would undo");
  expect(await sh("other", "cat /data/row")).toBe("next\n");
  await cli("rm", "-f", "other");

  // A boot and a snapshot without memory have the volumes' files.
  expect(await readCopy("first", "--boot")).toBe(thrice("saved"));
  await cli("snapshot", "create", "db", "--name", "files", "--no-memory");
  await write("db", "lost");
  await cli("snapshot", "rollback", "db", "files");
  expect(await read("db")).toBe(thrice("next"));

  // The volumes travel to another node, and in a bundle.
  await cli("snapshot", "deliver", "first", "--node", "b");
  expect(await readCopy("first", "--node", "b")).toBe(thrice("saved"));
  const bundle = join(b.dataDir, "files.bundle");
  await cli("snapshot", "export", "files", "--output", bundle);
  // The sandbox's memory is based on the snapshot.
  await cli("snapshot", "rollback", "db", "first");
  await write("db", "next");
  await cli("snapshot", "delete", "files");
  await cli("import", bundle);
  expect(await readCopy("files")).toBe(thrice("next"));

  // A backup brings the volumes to a new cluster.
  const backup = join(b.dataDir, "cluster.backup");
  await cli("backup", backup, "--artifacts", "--no-sandboxes");
  const fresh = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  onTestFinished(() => fresh.remove());
  await fresh.start();
  expect(await tryCli(fresh, "restore", backup)).toMatchObject({ code: 0 });
  const copy = await tryCli(fresh, "run", "--rm", "first", "sh", "-c", READ_FILES);
  expect(copy).toMatchObject({ code: 0, stdout: thrice("saved") });

  // A commit continues with volumes, and its root filesystem has their files.
  await sh("db", "echo memory > /dev/shm/note; chown 70 /data/row");
  await cli("tpl", "commit", "db", "--name", "filled", "--wait");
  expect(await cli("run", "--rm", "filled", "cat", "/dev/shm/note")).toBe("memory\n");
  expect(await readCopy("filled", "--node", "b")).toBe(thrice("next"));
  await cli("tpl", "redo", "filled", "--wait", "--discard-memory");
  const script = `cat ${FILES}; stat -c %u /data/row; ls /dev/shm`;
  expect(await cli("run", "--rm", "filled", "sh", "-c", script)).toBe(`${thrice("next")}70\n`);
  await expect.poll(countVolumes).toBe(2);

  // A rollback to a snapshot with a damaged volume changes nothing.
  const id = await takeSnapshot();
  const dir = join(a.dataDir, "templates", id);
  const [volume = ""] = (await readdir(dir)).filter((name) => name.startsWith("volume"));
  await truncate(join(dir, volume, "index.json"));
  await write("db", "kept");
  expect((await tryCli(a, "snapshot", "rollback", "db", id)).stderr).toContain("index.json");
  expect(await read("db")).toBe(thrice("kept"));

  // A sandbox of the snapshot has volumes of its own, also with the role use.
  onTestFinished(async () => {
    await cli("token", "reset");
  });
  const created = await cli("token", "create", "--json", "--role", "use", "--template", firstId);
  const call = callsWith([a], String((JSON.parse(created) as Row)["token"]));
  const started = await call(0, "POST", "/v1/sandboxes", { template_id: firstId, name: "own" });
  expect(started.status, JSON.stringify(started.body)).toBe(201);
  expect(await read("own")).toBe(thrice("saved"));
  expect(await sh("own", "cat /data/late /dev/shm/note")).toBe("unflushed\nmemory\n");
  await write("own", "changed");
  await cli("restart", "-t", "0", "own");
  expect([await read("own"), await read("db")]).toEqual([thrice("changed"), thrice("kept")]);
  await call(0, "DELETE", "/v1/sandboxes/own");
  await expect.poll(countVolumes).toBe(2);
});

test("further volumes must not hide the snapshot's volumes", async () => {
  await cli("volume", "create", "more", "--size", "32MiB");
  const run = (volume: string) =>
    tryCli(
      a,
      "run",
      "--rm",
      "-v",
      volume,
      "first",
      "sh",
      "-c",
      "cat /data/row; grep -c /more /proc/mounts",
    );
  expect((await run("more:/data:share")).stderr).toContain("would hide");
  expect((await run("more:/more")).stderr).toContain(":share");
  expect(await run("more:/more:share")).toMatchObject({ code: 0, stdout: "saved\n1\n" });
  await cli("volume", "delete", "more");
});

const indexOf = (volume: string) => join(a.dataDir, "volumes", `${volume}.ext4.layers/index.json`);
const getSandbox = async (id: string) => (await a.request("GET", `/v1/sandboxes/${id}`)).body;

/** Starts a sandbox with the volumes `NAME-1` and `NAME-2`, and changes it after a snapshot. */
async function startChanged(name: string, settings: object): Promise<void> {
  const mounts = [anonymous(`${name}-1`, "/data"), anonymous(`${name}-2`, INNER)];
  const request = { template_id: "web", node: "self", name, mounts, ...settings };
  expect(await a.request("POST", "/v1/sandboxes", request)).toMatchObject({ status: 201 });
  onTestFinished(async () => {
    await a.request("DELETE", `/v1/sandboxes/${name}?volumes=true`);
  });
  await write(name, "saved");
  await cli("snapshot", "create", name, "--name", name);
  await sh(name, `for file in ${FILES}; do echo unflushed > "$file"; done`);
}

async function startAndRollBack(name: string): Promise<void> {
  await cli("sandbox", "start", name);
  expect(await read(name)).toBe(thrice("unflushed"));
  await cli("snapshot", "rollback", name, name);
  expect(await read(name)).toBe(thrice("saved"));
  const after = await getSandbox(name);
  expect(after).not.toHaveProperty("stop_keeps");
  expect(after).not.toHaveProperty("stop_requested");
}

test("a rollback that fails at its second volume keeps the sandbox and all its files", async () => {
  await startChanged("failed", { delete_when: "stopped" });
  const obstacle = `${indexOf("failed-2")}.new`;
  await mkdir(obstacle);
  expect((await tryCli(a, "snapshot", "rollback", "failed", "failed")).stderr).toContain("EISDIR");
  const detail = expect.stringContaining("start it, and repeat the rollback") as string;
  await expect
    .poll(() => getSandbox("failed"), { timeout: scaled(30_000) })
    .toMatchObject({ status: "STOPPED", end: { reason: "killed", detail } });
  await rm(obstacle, { recursive: true });
  await startAndRollBack("failed");
});

test("a daemon's crash between two volumes leaves the sandbox stopped, with all its files", async () => {
  await startChanged("crashed", { restart: "always" });
  // The daemon reads this file before it replaces the volume, and a pipe makes it wait there.
  const obstacle = join(indexOf("crashed-2"), "../writer.json");
  await execa("mkfifo", [`${obstacle}.pipe`]);
  // The file must never be missing, or the daemon would seal the overlay that the guest writes.
  await rename(`${obstacle}.pipe`, obstacle);
  const readFirstIndex = () => readFile(indexOf("crashed-1"), "utf8");
  const rollback = tryCli(a, "snapshot", "rollback", "crashed", "crashed");
  await expect.poll(readFirstIndex, { timeout: scaled(60_000) }).not.toContain("overlay");
  await a.kill();
  await rm(obstacle);
  await a.start();
  await rollback;
  expect(await getSandbox("crashed")).toMatchObject({ status: "STOPPED", stop_requested: true });
  await startAndRollBack("crashed");
});
