/** Guests move in both directions between releases whose machines have different devices. */
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { runShell } from "../../support/guest-shell.ts";
import { readDevices } from "../../support/vm-devices.ts";
import { Fleet, finished, must } from "../fleet.ts";

it("resumes the other release's guests, and boots guests without the unused devices", async () => {
  const fleet = await Fleet.make();
  onTestFinished(() => fleet.remove());
  const node = await fleet.add("qemu");
  const template_id = await finished(node, await node.submit(await fleet.request("before")));
  const act = (action: string, body = {}) => must(node, "POST", `/v1/sandboxes/sb/${action}`, body);
  const countPorts = async () =>
    (await readDevices(join(node.dataDir, "sandboxes/sb"))).serialPorts;

  await fleet.restart(node, "present");
  await fleet.expectCompatible();
  await must(node, "POST", "/v1/sandboxes", { sandbox_id: "sb", template_id });
  expect(await countPorts()).toBe(31);
  await fleet.installGuest(node, "present");
  await act("stop", { grace_s: 0 });
  await act("start");
  expect(await countPorts()).toBe(2);

  await runShell(node, "sb", "echo kept > /dev/shm/memory");
  for (const version of ["released", "present"] as const) {
    await act("pause");
    await fleet.restart(node, version);
    await act("resume");
    expect(await runShell(node, "sb", "cat /dev/shm/memory")).toBe("kept\n");
    expect(await countPorts()).toBe(31);
  }
  expect(fleet.complaints()).toEqual([]);
});
