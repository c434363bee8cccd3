/** A node without KVM that may not emulate. `test:kvm -- accelerator` has real KVM. */
import { expect, it } from "vitest";
import { requestShell, runShell } from "../support/guest-shell.ts";
import { shutDown, startWithoutKvm } from "../support/host.ts";
import { cli } from "../support/web-cluster.ts";
import {
  daemon,
  dir,
  get,
  readNotes,
  run,
  snapshot,
  useUpdatedHost,
} from "./setup/updated-host.ts";

useUpdatedHost();

const readPage = async (path: string) => (await daemon.fetch(daemon.url, path)).text();

it("says everywhere that it waits for KVM, and keeps all memory meanwhile", async () => {
  await run({ template_id: snapshot, sandbox_id: "sleeper", sleep_after_s: 1 });
  await run({ template_id: snapshot, sandbox_id: "service", restart: "always" });
  await expect.poll(() => get("sleeper")).toHaveProperty("asleep_since");
  await shutDown(daemon);
  await startWithoutKvm(daemon, dir);

  await expect.poll(() => readPage("/metrics")).toContain('accelerator{state="waiting"} 1');
  expect(await readPage("/readyz?verbose")).toMatch(/\[-\]kvm waiting for KVM[^]*unavailable/);
  expect((await daemon.cli(["doctor"])).stdout).toMatch(
    /fail +driver .*waiting for KVM.*(cannot be opened|does not exist|may not open)[^]*accelerator = "emulation"/,
  );
  expect(await cli(daemon, "node list")).toMatch(/ACCELERATOR\n.* waiting for KVM/);
  expect(await readPage("/ui/nodes/a")).toContain("Waiting for KVM. It starts and resumes no");

  const reason = expect.stringContaining("waiting for KVM");
  const refusal = { code: "driver_unavailable", detail: reason };
  await expect
    .poll(() => get("service"))
    .toMatchObject({ status: "PAUSED", restart_error: reason });
  // Only failures that are counted lead to a boot from the disk.
  expect(await get("service")).not.toHaveProperty("shutdown_pause.failures");
  expect((await requestShell(daemon, "sleeper", "true")).body).toMatchObject(refusal);
  for (const id of ["work", "sleeper"]) {
    const booted = await daemon.request("POST", `/v1/sandboxes/${id}/resume`, { boot: true });
    expect(booted.body).toMatchObject(refusal);
  }
  for (const template_id of ["web", snapshot])
    expect((await run({ template_id })).body).toMatchObject(refusal);
  expect(await cli(daemon, "compat matrix")).toMatch(/web +OK +OK[^]*stale_templates: 0/);

  await daemon.stop();
  await daemon.start();
  for (const id of ["work", "sleeper", "service"])
    expect(await readNotes(id)).toBe("disk\nmemory\n");
});

it("lets running sandboxes go on, and saves them, but puts none to sleep", async () => {
  await run({ template_id: snapshot, sandbox_id: "idler", sleep_after_s: 3 });
  await runShell(daemon, "idler", "true");
  await daemon.stop();
  await startWithoutKvm(daemon, dir);
  await daemon.says("stays awake");
  expect(await readNotes("idler")).toBe("disk\nmemory\n");
  await cli(daemon, "snapshot create work");
  await cli(daemon, "sandbox pause work");
});
