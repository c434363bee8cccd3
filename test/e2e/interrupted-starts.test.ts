/** A real guest gets its command once, although the daemon is killed during the start. */
import { afterAll, beforeAll, expect, it } from "vitest";
import type { SandboxInfo } from "../../src/domain/index.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { runShell } from "../support/guest-shell.ts";
import { scaled } from "../support/time-scale.ts";
import { cli } from "../support/web-cluster.ts";

/** Each boot empties /dev/shm. */
const JOB = "echo run >> /dev/shm/runs; until [ -e /dev/shm/end ]; do sleep 0.2; done; exit 1";
const timeout = scaled(120_000);

let daemon: TestDaemon;
const get = async () => (await daemon.get("/v1/sandboxes/job")) as SandboxInfo;

async function killWhen(isDue: (job: SandboxInfo) => boolean): Promise<void> {
  await expect.poll(async () => isDue(await get()), { timeout, interval: 1 }).toBe(true);
  await daemon.kill();
  await daemon.start();
}

async function expectOneRun(): Promise<void> {
  const readState = async () => {
    const { status, wanted, main } = await get();
    return { status, wanted, pending: main?.pending };
  };
  await expect.poll(readState, { timeout }).toEqual({ status: "RUNNING" });
  await expect.poll(() => runShell(daemon, "job", "cat /dev/shm/runs"), { timeout }).toBe("run\n");
  expect(await daemon.get("/v1/sandboxes/job/processes")).toMatchObject({ items: [{ main: {} }] });
}

beforeAll(async () => {
  ({ daemon } = await startWebDaemon());
  await cli(daemon, "run -d --id job --restart on-failure web sh -c", JOB);
});
afterAll(() => daemon.remove());

it("runs the command of a guest that its restart policy has just booted", async () => {
  const killed = killWhen(({ restart_count }) => restart_count === 1);
  // The guest may end before it responds.
  await runShell(daemon, "job", "touch /dev/shm/end").catch(() => undefined);
  await killed;
  await expectOneRun();
  expect(await get()).toMatchObject({ restart_count: 1 });
});
