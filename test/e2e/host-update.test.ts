/** Reboots and updates of one host. `cluster/host-update.fleet.long.test.ts` has a new QEMU. */
import { execFileSync } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import type { TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { requestShell, runShell } from "../support/guest-shell.ts";
import {
  bootHost,
  editTrial,
  expectQemu,
  patchQemu,
  QEMU,
  readQemuVersion,
  shutDown,
} from "../support/host.ts";
import { longTest } from "../support/long.ts";
import { cli } from "../support/web-cluster.ts";

const VERSION = readQemuVersion();
const increase = (digit: RegExp) =>
  VERSION.replace(digit, (found) => `${(Number(found) + 1) % 10}`);
const [NEXT_PATCH, NEXT_RELEASE] = [increase(/\d$/), increase(/\d(?=\.\d+$)/)];

let daemon: TestDaemon;
let dir: string;
let snapshot: string;

const get = (id: string) => daemon.get(`/v1/sandboxes/${id}`);
const run = (body: object) => daemon.request("POST", "/v1/sandboxes", body);
const readNotes = (id: string) => runShell(daemon, id, "cat /note /dev/shm/note 2>/dev/null; true");
async function takeSnapshot(id: string): Promise<string> {
  const { body } = await daemon.request("POST", `/v1/sandboxes/${id}/snapshots`, {});
  return String(body["snapshot_id"]);
}

beforeEach(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-host-"));
  ({ daemon } = await startWebDaemon());
  await run({ template_id: "web", sandbox_id: "work", timeout_s: 3_600 });
  await runShell(daemon, "work", "echo disk > /note; busybox sync; echo memory > /dev/shm/note");
  snapshot = await takeSnapshot("work");
});
afterEach(async () => {
  await daemon.remove();
  await rm(dir, { recursive: true });
});

it("continues sandboxes and snapshots after a reboot into QEMU's next patch level", async () => {
  const { end_at } = await get("work");
  await run({ template_id: "web", sandbox_id: "paused" });
  await daemon.request("POST", "/v1/sandboxes/paused/pause");
  await shutDown(daemon);
  daemon.mounts[QEMU] = await patchQemu(dir, { [VERSION]: NEXT_PATCH });
  await expectQemu(daemon, NEXT_PATCH);
  await bootHost(daemon, dir);
  await expect.poll(() => get("work")).toMatchObject({ status: "RUNNING", end_at });
  expect(await get("paused")).toMatchObject({ status: "PAUSED" });
  await run({ template_id: snapshot, sandbox_id: "copy" });
  for (const id of ["work", "copy"]) expect(await readNotes(id)).toBe("disk\nmemory\n");
  expect(await runShell(daemon, "work", "cat /proc/cpuinfo")).not.toMatch(/\b(svm|vmx)\b/);
  expect(await daemon.get(`/v1/snapshots/${await takeSnapshot("work")}`)).toMatchObject({
    replicas: [{ compat_status: "OK", versions_extra: { qemu_version: NEXT_PATCH } }],
  });
});

longTest("keeps the disk of a sandbox whose memory cannot be saved at a shutdown", async () => {
  await runShell(daemon, "work", "echo unsynced >> /note");
  await rm(join(daemon.dataDir, "sandboxes/work/origin-state"));
  await shutDown(daemon);
  await bootHost(daemon, dir);
  await expect.poll(() => get("work")).not.toHaveProperty("shutdown_pause");
  expect(await cli(daemon, "sandbox info work")).toMatch(
    /PAUSED[^]*its memory was not saved.*origin-state/,
  );
  await cli(daemon, "sandbox resume work");
  expect(await readNotes("work")).toBe("disk\nunsynced\n");
});

longTest("names a feature that the host has lost, and boots every disk", async () => {
  await run({ template_id: snapshot, sandbox_id: "sleeper", sleep_after_s: 1 });
  await run({ template_id: snapshot, sandbox_id: "service", restart: "always" });
  await expect.poll(() => get("sleeper")).toHaveProperty("asleep_since");
  await runShell(daemon, "work", "echo unsynced >> /note");
  await shutDown(daemon);
  await editTrial(daemon, (trial) => {
    const cpu = trial.cpu!;
    const without = (names: string[]) => names.filter((name) => name !== "aes");
    trial.cpu = {
      ...cpu,
      features: without(cpu.features),
      offered: without(cpu.offered),
      missing: ["aes"],
    };
  });
  await bootHost(daemon, dir);
  const reason = expect.stringContaining("it needs the processor feature aes");
  await expect.poll(() => get("work")).toMatchObject({ status: "PAUSED", restart_error: reason });
  expect((await requestShell(daemon, "sleeper", "true")).body).toMatchObject({ detail: reason });
  expect((await daemon.cli(["sandbox", "resume", "work"])).stderr).toContain(
    "sandbox resume --boot work",
  );
  await cli(daemon, "sandbox resume --boot work sleeper");
  expect(await readNotes("work")).toBe("disk\nunsynced\n");
  expect(await runShell(daemon, "work", "cat /proc/cpuinfo")).not.toMatch(/\baes\b/);

  expect((await daemon.cli(["sandbox", "run", snapshot])).stderr).toMatch(
    new RegExp(`feature aes\n.*sandbox run ${snapshot} --boot`),
  );
  expect(await cli(daemon, "compat matrix")).toContain("+aes");
  await cli(daemon, `sandbox run ${snapshot} --boot --id booted`);
  await expect.poll(() => get("service")).toMatchObject({ status: "RUNNING" });
  for (const id of ["sleeper", "booted", "service"]) expect(await readNotes(id)).toBe("disk\n");
  await expect.poll(() => daemon.get("/v1/compat/resnapshot")).toMatchObject({ done: 1 });
});

longTest(
  "finds out by a trial load that a QEMU installed under it cannot load older guests",
  async () => {
    await daemon.stop();
    daemon.mounts[QEMU] = QEMU;
    await daemon.start();
    // This QEMU knows one section of a saved state by another name.
    const other = await patchQemu(dir, { [VERSION]: NEXT_RELEASE, "cpu_common\0": "cpu_shared\0" });
    await expectQemu(daemon, NEXT_RELEASE);
    execFileSync("nsenter", ["-t", `${daemon.pid}`, "-m", "mount", "--bind", other, QEMU]);
    const refusal = { guest_support: { unloadable_qemu: [VERSION.replace(/\.\d+$/, "")] } };
    await expect.poll(() => daemon.get("/v1/nodes/self")).toMatchObject(refusal);
    expect((await run({ template_id: snapshot })).body).toMatchObject({
      code: "template_stale_needs_redo",
    });
    // The running guest still has the earlier program.
    expect(await daemon.get(`/v1/snapshots/${await takeSnapshot("work")}`)).toMatchObject({
      replicas: [{ compat_status: "STALE", versions_extra: { qemu_version: VERSION } }],
    });

    // The result is remembered, also when no guest is left for another trial.
    await expect.poll(() => daemon.get("/v1/compat/resnapshot")).toMatchObject({ done: 1 });
    for (const { snapshot_id } of await daemon.items("/v1/snapshots"))
      await cli(daemon, `snapshot delete ${String(snapshot_id)}`);
    await daemon.stop();
    daemon.mounts[QEMU] = other;
    await daemon.start();
    await expect.poll(() => daemon.get("/v1/nodes/self")).toMatchObject(refusal);
  },
);
