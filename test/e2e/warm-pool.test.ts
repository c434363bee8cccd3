/** VM processes that a daemon starts ahead for a template in demand. */
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { processesBelow, waitFor, type Row, type TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { longTest } from "../support/long.ts";

let daemon: TestDaemon;
let template_id: string;

beforeAll(async () => {
  ({ daemon, templateId: template_id } = await startWebDaemon(["--sandbox-pool-size", "auto"]));
});
afterAll(() => daemon.remove());

const waiting = () => processesBelow(join(daemon.dataDir, "sandboxes/.waiting"));

/** Starts sandboxes with this id until one gets a process that was there before. */
const inDemand = (sandbox_id: string): Promise<Row> =>
  waitFor("a sandbox with a waiting process", async () => {
    const before = await waiting();
    const { body } = await daemon.request("POST", "/v1/sandboxes", { template_id, sandbox_id });
    if (before.includes(Number(body["pid"]))) return body;
    await daemon.request("DELETE", `/v1/sandboxes/${sandbox_id}`);
    return undefined;
  });

async function sandbox(...args: string[]): Promise<string> {
  const done = await daemon.cli(["sandbox", ...args]);
  expect(done, done.stderr).toMatchObject({ code: 0 });
  return done.stdout;
}

it("a sandbox from the warm pool is like any other, also after a crash", async () => {
  const started = await inDemand("quick");
  await fetchSandbox(started, "/health");
  await sandbox("exec", "quick", "--", "sh", "-c", "cat /etc/hostname > /note");
  await daemon.kill();
  await daemon.start();
  await expect.poll(waiting).toEqual([]);
  expect(await daemon.get("/v1/sandboxes/quick")).toMatchObject({ pid: started["pid"] });
  await sandbox("pause", "quick");
  await sandbox("resume", "quick");
  expect(await sandbox("exec", "quick", "--", "cat", "/note")).toBe("quick\n");
  await daemon.request("DELETE", "/v1/sandboxes/quick");
});

longTest("warm VMs don't keep their template from being deleted", async () => {
  await inDemand("last");
  await daemon.request("DELETE", "/v1/sandboxes/last");
  expect(await daemon.cli(["tpl", "delete", template_id])).toMatchObject({ code: 0 });
  await expect.poll(() => processesBelow(daemon.dataDir)).toEqual([]);
});
