/** Reboots and updates of a host after which a guest's memory cannot be loaded. */
import { execFileSync } from "node:child_process";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { expect, it } from "vitest";
import { requestShell, runShell } from "../support/guest-shell.ts";
import { bootHost, editTrial, expectQemu, patchQemu, QEMU, shutDown } from "../support/host.ts";
import { cli } from "../support/web-cluster.ts";
import {
  daemon,
  dir,
  get,
  increase,
  readNotes,
  run,
  snapshot,
  takeSnapshot,
  useUpdatedHost,
  VERSION,
} from "./setup/updated-host.ts";

const NEXT_RELEASE = increase(/\d(?=\.\d+$)/);

useUpdatedHost();

it("keeps the disk of a sandbox whose memory cannot be saved at a shutdown", async () => {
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

it("keeps the disk of a sandbox whose project is above its quota at a shutdown", async () => {
  await cli(daemon, "tpl share web");
  await cli(daemon, "project create acme");
  const { body } = await daemon.request("POST", "/v1/tokens", { project: "acme", role: "write" });
  const started = await daemon.fetch(daemon.url, "/v1/sandboxes", {
    method: "POST",
    headers: {
      authorization: `Bearer ${String(body["token"])}`,
      "content-type": "application/json",
    },
    body: JSON.stringify({ template_id: "web" }),
  });
  const { sandbox_id: id } = (await started.json()) as { sandbox_id: string };
  // With a token in the cluster, only the socket takes changes without one.
  const exec = async (script: string) =>
    (await daemon.cli(["exec", id, "sh", "-c", script])).stdout;
  await exec("head -c 2000000 /dev/urandom > /large; busybox sync");
  await cli(daemon, "project update acme --max-disk 1m");
  await exec("echo unsynced > /note");
  await shutDown(daemon);
  await bootHost(daemon, dir);
  await expect.poll(() => cli(daemon, `sandbox info ${id} --json`)).not.toContain("shutdown_pause");
  expect(await cli(daemon, `sandbox info ${id}`)).toMatch(
    /PAUSED[^]*its memory was not saved.*max_disk_bytes/,
  );
  await cli(daemon, `sandbox resume ${id}`);
  expect(await exec("cat /note")).toBe("unsynced\n");
});

it("names a feature that the host has lost, and boots every disk", async () => {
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

it("finds out by a trial load that a QEMU installed under it cannot load older guests", async () => {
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
});
