/** Restart policies, and what is left of sandboxes after their host has lost its power. */
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import type { TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { runShell } from "../support/guest-shell.ts";
import { bootHost } from "../support/host.ts";
import { longTest } from "../support/long.ts";
import { SmallDisk } from "../support/small-disk.ts";
import { cli } from "../support/web-cluster.ts";

let daemon: TestDaemon;
let disk: SmallDisk;
let dir: string;

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-host-"));
  disk = await SmallDisk.make(8 * 1024 ** 3);
  const dataDir = join(disk.path, "data");
  await mkdir(dataDir);
  ({ daemon } = await startWebDaemon([], { dataDir }));
  disk.sync();
});
afterAll(async () => {
  await daemon.remove();
  await disk.remove();
  await rm(dir, { recursive: true });
});

const get = (id: string) => daemon.get(`/v1/sandboxes/${id}`);
const until = (id: string, fields: object) =>
  expect.poll(() => get(id), { timeout: 200_000, interval: 250 }).toMatchObject(fields);

async function cutPower(): Promise<void> {
  disk.fail();
  await daemon.killAll();
  disk.mountCopy();
  await bootHost(daemon, dir);
}

it("restarts a sandbox by its policy, with what it had synced and with its deadline", async () => {
  await cli(daemon, "sandbox run web --id service --restart on-failure --timeout 1h");
  await cli(daemon, "sandbox run web --id scratch --no-disk-sync");
  const { end_at } = await get("service");
  await runShell(daemon, "service", "echo synced > /note; busybox sync");
  await cutPower();
  await until("service", { status: "RUNNING", restart_count: 1, end_at });
  expect(await runShell(daemon, "service", "cat /note")).toBe("synced\n");
  expect(await daemon.get("/v1/sandboxes/scratch?all=true")).not.toMatchObject({
    status: "RUNNING",
  });
});

it.each([
  ["--restart sometimes", "must be no, on-failure[:N], always or unless-stopped"],
  ["--restart always --rm", "cannot be combined with delete_when (--rm)"],
])("refuses %s", async (flags, reason) => {
  expect((await daemon.cli(`sandbox run web ${flags}`.split(" "))).stderr).toContain(reason);
});

longTest("keeps what was synced after a resume and a snapshot", async () => {
  for (const step of ["sandbox pause", "sandbox resume", "snapshot create"])
    await cli(daemon, `${step} service`);
  await runShell(daemon, "service", "echo again >> /note; busybox sync");
  await cutPower();
  await until("service", { status: "RUNNING", restart_count: 2 });
  expect(await runShell(daemon, "service", "cat /note")).toBe("synced\nagain\n");
});

longTest("runs a failing main command again, as often as the policy says", async () => {
  await cli(daemon, "run -d --id job --restart on-failure:2 web sh -c", "echo attempt; exit 3");
  await until("job", { status: "STOPPED", restart_count: 2, end: { exit_code: 3 } });
  expect((await cli(daemon, "logs job")).match(/^attempt$/gm)).toHaveLength(3);
  expect(await cli(daemon, "sandbox info job")).toContain("restart: on-failure:2, 2 times so far");
});

longTest("obeys a stop, with `always` only until the daemon's next start", async () => {
  const ids = ["unless-stopped", "always"];
  for (const id of ids) await cli(daemon, `sandbox run web --id ${id} --restart ${id}`);
  await cli(daemon, "stop -t 0", ...ids);
  const stopped = { status: "STOPPED", stop_requested: true };
  for (const id of ids) expect(await get(id)).toMatchObject(stopped);
  await daemon.stop();
  await daemon.start();
  await until("always", { status: "RUNNING", restart_count: 1 });
  expect(await get("unless-stopped")).toMatchObject(stopped);
  await cli(daemon, "start unless-stopped");
  expect(await get("unless-stopped")).not.toHaveProperty("stop_requested");
});
