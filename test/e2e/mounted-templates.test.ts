/** Mounts over the paths of a saved guest's programs, and commands that come before a host folder. */
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, beforeEach, expect, test, vi } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { buildExecutable } from "../support/build.ts";
import { runCli, type Row, type TestDaemon } from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";

/** Keeps one file open, reads one only at its start, and notes each start. */
const COMMAND = `mkdir -p /data; exec 3>>/data/rows; cat /conf/word >/word; od -N8 /dev/urandom >/start
echo started >&3; httpd -p 8080 -h /www; while sleep .2; do echo row >&3; done`;

let daemon: TestDaemon;
let main: string;
let dir: string;
/** Tells the saved command from a new command. */
let savedStart: string;

const tryCli = (line: string, ...more: string[]) =>
  runCli(main, ["--data-dir", daemon.dataDir, ...line.split(" "), ...more]);
async function cli(line: string, ...more: string[]): Promise<string> {
  const done = await tryCli(line, ...more);
  expect(done, done.stderr).toMatchObject({ code: 0 });
  return done.stdout;
}
const sh = (id: string, line: string) => cli(`exec ${id} sh -c`, line);
const post = (path: string, body: Row = {}) => daemon.request("POST", `/v1/sandboxes${path}`, body);
const listIds = async () => (await daemon.items("/v1/sandboxes")).map((row) => row["sandbox_id"]);

async function create(sandbox_id: string, fields: Row): Promise<void> {
  const { status, body } = await post("", { template_id: "app", sandbox_id, ...fields });
  expect(status, JSON.stringify(body)).toBe(201);
}

async function restart(id: string): Promise<void> {
  expect((await post(`/${id}/stop`, { grace_s: 0 })).status).toBe(200);
  expect((await post(`/${id}/start`)).status).toBe(200);
}

const countStarts = (rows: string) => rows.match(/^started$/gm)?.length;

beforeAll(async () => {
  main = await buildExecutable();
  dir = await mkdtemp(join(tmpdir(), "mounted-"));
  await assembleDemoImage(join(dir, "image"));
  daemon = await guestDaemon();
  await daemon.start();
  const { job_id } = await daemon.submit({
    source_image_ref: `oci:${join(dir, "image")}:demo`,
    display_name: "app",
    writable_layer_size: "64Mi",
    exposed_ports: [8080],
    container_overrides: {
      command: ["/bin/sh", "-c"],
      args: [COMMAND],
      resources: { cpu: "1000m", mem: "128Mi" },
      probe: { port: 8080, path: "/health" },
    },
  });
  expect(await daemon.ended(job_id)).toMatchObject({ status: "READY" });
  await create("plain", {});
  savedStart = await sh("plain", "cat /start");
});
beforeEach(() => void vi.stubEnv("XDG_STATE_HOME", dir));
afterEach(async () => {
  for (const id of await listIds()) await daemon.request("DELETE", `/v1/sandboxes/${String(id)}`);
});
afterAll(async () => {
  await daemon.remove();
  await rm(dir, { recursive: true, force: true });
});

test("a template's command starts anew only for a mount at a path that it has used", async () => {
  await cli("run -d --id other -v conf:/other --tmpfs /tmp app");
  expect(await sh("other", "cat /start; echo mine >/other/word")).toBe(savedStart);
  await cli("rm -f other");
  await cli("run -d --id reader -v conf:/conf app");
  expect(await sh("reader", "cat /word")).toBe("mine\n");
  await create("memory", { guest: { tmpfs: [{ path: "/data" }] } });
  expect(countStarts(await sh("memory", "cat /data/rows"))).toBe(1);
});

test("a template's command writes to its volume, as a disk and served, at each kind of start", async () => {
  await cli("run -d --id own -v rows:/data app");
  await restart("own");
  expect(countStarts(await sh("own", "cat /data/rows"))).toBe(2);
  await cli("rm -f own");
  const mounts = [{ name: "rows", path: "/data" }];
  await create("holder", { mounts });
  await create("served", { mounts });
  expect(countStarts(await sh("holder", "cat /data/rows"))).toBe(4);
  await restart("served");
  expect(countStarts(await sh("holder", "cat /data/rows"))).toBe(5);
  await cli("sandbox pause --no-memory served");
  await cli("sandbox resume served");
  expect(countStarts(await sh("holder", "cat /data/rows"))).toBe(6);
});

test("a snapshot refuses a mount over its programs' files, unless it boots", async () => {
  await create("origin", {});
  await cli("snapshot create origin --name saved");
  await cli("volume create later --size 32MiB");
  const volumes = [{ name: "later", path: "/data" }];
  const refused = await post("", { template_id: "saved", volumes });
  expect(refused.body["detail"]).toMatch(/at \/data would hide files .* uses \/data\/rows/);
  expect(await listIds()).toEqual(["origin"]);
  await create("booted", { template_id: "saved", volumes, boot: true });
  expect(countStarts(await sh("booted", "cat /data/rows"))).toBe(1);
  await cli("rm -f booted");
  await create("beside", { template_id: "saved", volumes: [{ name: "later", path: "/conf" }] });
  expect(await sh("beside", "cat /start")).toBe(savedStart);
});

test("run -d and start return when the host folder is mounted, and the command has written there", async () => {
  const folder = join(dir, "data");
  await mkdir(folder);
  await cli(`run -d --id hosted -v ${folder}:/data app`);
  expect(countStarts(await readFile(join(folder, "rows"), "utf8"))).toBe(1);
  await restart("hosted");
  expect(countStarts(await readFile(join(folder, "rows"), "utf8"))).toBe(2);
});

test("run -d fails, and leaves no sandbox, if the host folder cannot be mounted", async () => {
  const failed = await tryCli(`run -d -v ${dir}:/etc/passwd/below app`);
  expect(failed.stderr).toContain("/etc/passwd/below cannot be mounted");
  expect([failed.code === 0, await listIds()]).toEqual([false, []]);
});

test("another client's command waits for the host folder, but a mounted folder needs no client", async () => {
  const folder = join(dir, "late");
  await mkdir(folder);
  await create("early", { guest: { folders: [{ path: "/root" }] } });
  const writing = sh("early", "echo early >/root/note");
  const serving = tryCli(`sandbox mount early ${folder}:/root`);
  await writing;
  expect(existsSync(join(folder, "note"))).toBe(true);
  const forked = await post("/early/fork", { count: 1, serves_folders: true });
  const [copy] = forked.body["items"] as { sandbox: Row }[];
  expect(await sh(String(copy?.sandbox["sandbox_id"]), "cat /start")).toBe(savedStart);
  await cli("rm -f early");
  await serving;
});
