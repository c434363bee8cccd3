/** Real guests give memory back to their host: freed pages, their caches, and their processes. */
import { createHash, randomUUID } from "node:crypto";
import { createReadStream } from "node:fs";
import { readdir, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, it } from "vitest";
import { waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { fill, watchGuest } from "./setup/guest-memory.ts";

const hostFile = join(tmpdir(), `tc-small-host-${randomUUID()}`);
let daemon: TestDaemon;

beforeAll(async () => {
  const preload = new URL("../support/small-host.mjs", import.meta.url).href;
  const env = { NODE_OPTIONS: `--import=${preload}`, SMALL_HOST_FILE: hostFile };
  ({ daemon } = await startWebDaemon(["--memory-reserve", "0"], { env }));
});
afterEach(async () => {
  await rm(hostFile, { force: true });
  for (const { sandbox_id } of await daemon.items("/v1/sandboxes")) {
    await daemon.request("DELETE", `/v1/sandboxes/${String(sandbox_id)}`);
  }
});
afterAll(() => daemon.remove());

const run = (sandbox_id: string, more: Row = {}) =>
  daemon.request("POST", "/v1/sandboxes", { template_id: "web", sandbox_id, ...more });
const get = (id: string) => daemon.get(`/v1/sandboxes/${id}`);
const sh = (id: string, script: string) => watchGuest(daemon, id).sh(script);
const privateMib = (id: string) => watchGuest(daemon, id).privateMib();
const untilBelow = (id: string, mib: number) =>
  waitFor(`${id} to take less than ${mib} MiB`, async () => (await privateMib(id)) < mib);
async function templateDigest(): Promise<string> {
  const templates = join(daemon.dataDir, "templates");
  const folder = (await readdir(templates)).find((name) => name.startsWith("tpl-"))!;
  const hash = createHash("sha256");
  for (const name of await readdir(join(templates, folder))) {
    if (!name.startsWith("memory.")) continue;
    for await (const bytes of createReadStream(join(templates, folder, name)))
      hash.update(bytes as Buffer);
  }
  return hash.digest("hex");
}

it("freed memory returns, also after a resume, and the template's memory stays as it is", async () => {
  const digest = await templateDigest();
  await run("frees");
  for (const round of ["first", "second"]) {
    await sh("frees", `echo ${round} >>/dev/shm/kept; ${fill("/dev/shm/big", 30)}`);
    const used = await privateMib("frees");
    await sh("frees", "rm /dev/shm/big");
    await untilBelow("frees", used - 24);
    for (const step of ["pause", "resume"]) {
      expect((await daemon.request("POST", `/v1/sandboxes/frees/${step}`, {})).status).toBeLessThan(
        300,
      );
    }
  }
  expect(await sh("frees", "cat /dev/shm/kept")).toBe("first\nsecond\n");
  expect(await templateDigest()).toBe(digest);
});

it("an idle guest drops its file cache when memory is low, and keeps its files", async () => {
  await run("caches");
  const sum = await sh("caches", `${fill("/tmp/big", 40)}; busybox md5sum /tmp/big`);
  // With ample memory, a file that was read twice would stay.
  await sh("caches", "busybox cat /tmp/big /tmp/big >/dev/null");
  const used = await privateMib("caches");
  await writeFile(hostFile, "100");
  await untilBelow("caches", used - 20);
  expect(await sh("caches", "busybox md5sum /tmp/big")).toBe(sum);
});

it("a node without memory puts an idle sandbox to sleep for a start", async () => {
  await run("plain");
  await run("idle", { sleep_after_s: 3_600 });
  await sh("idle", `echo kept >/dev/shm/note; ${fill("/dev/shm/big", 30)}`);
  await writeFile(hostFile, String(2 * 64 + 20));
  await waitFor("a start to fit", async () => (await run("new")).status === 201);
  expect(await get("idle")).toHaveProperty("asleep_since");
  expect(await get("plain")).not.toHaveProperty("asleep_since");
  const refused = await daemon.cli(["sandbox", "exec", "idle", "--", "true"]);
  expect(refused.stderr).toContain("has no memory");
  await rm(hostFile);
  expect(await sh("idle", "cat /dev/shm/note")).toBe("kept\n");
});
