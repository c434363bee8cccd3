/** Reboots and updates of one host. `cluster/host-update.test.ts` has a new QEMU. */
import { expect, it } from "vitest";
import { runShell } from "../support/guest-shell.ts";
import { bootHost, expectQemu, patchQemu, QEMU, shutDown } from "../support/host.ts";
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

const NEXT_PATCH = increase(/\d$/);

useUpdatedHost();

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
