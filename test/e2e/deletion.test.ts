/** Deletions of real sandboxes at the moments when they are hardest to carry out. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { processesBelow, waitFor, type TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { SmallDisk } from "../support/small-disk.ts";

let disk: SmallDisk;
let daemon: TestDaemon;

beforeAll(async () => {
  disk = await SmallDisk.make(2 * 1024 ** 3);
  ({ daemon } = await startWebDaemon([], { dataDir: disk.path }));
});
afterAll(async () => {
  await daemon.remove();
  await disk.remove();
});

const get = (id: string) => daemon.request("GET", `/v1/sandboxes/${id}`);
const run = (id: string, ...flags: string[]) =>
  daemon.cli(["sandbox", "run", "web", "--id", id, ...flags]);

async function expectGone(id: string): Promise<void> {
  const folder = join(daemon.dataDir, "sandboxes", id);
  expect((await get(id)).status).toBe(404);
  expect([existsSync(folder), await processesBelow(folder)]).toEqual([false, []]);
}

it("a deletion on a full disk succeeds, and holds after a kill of the daemon", async () => {
  expect(await run("large")).toMatchObject({ code: 0 });
  await disk.fill();
  // The catalog's last block has room for some more writes.
  await waitFor("a refused write", async () => {
    const { body } = await daemon.request("PUT", "/v1/sandboxes/large/timeout", { timeout_s: 900 });
    return body["code"] === "catalog_degraded";
  });
  expect(await daemon.cli(["rm", "-f", "large"])).toMatchObject({ code: 0 });
  await expectGone("large");
  await daemon.kill();
  await disk.free();
  await daemon.start();
  await expectGone("large");
});

it("a sandbox that is deleted while it starts does not come back", async () => {
  // The first start with a larger size boots a guest, which takes seconds.
  const started = run("early", "--memory", "512m");
  await waitFor("its start", async () => (await get("early")).body["status"] === "STARTING");
  expect(await daemon.cli(["rm", "-f", "early"])).toMatchObject({ code: 0 });
  expect((await started).stderr).toContain("sandbox early is being deleted");
  await expectGone("early");
});
