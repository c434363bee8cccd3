/** Sandboxes on a node of the previous release and on a node of this release share volumes. */
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { runShell } from "../../support/guest-shell.ts";
import { Fleet, finished, must } from "../fleet.ts";

it("serves, moves and backs up shared volumes in both directions", async () => {
  const fleet = await Fleet.make();
  onTestFinished(() => fleet.remove());
  const [old, upgraded] = [await fleet.add("qemu"), await fleet.add("qemu")];
  const template_id = await finished(old, await old.submit(await fleet.request("web")));
  await fleet.restart(upgraded, "present");
  await fleet.installGuest(upgraded, "present");
  await fleet.agree();

  for (const [entry, here, there] of [
    [old, "n0", "n1"],
    [upgraded, "n1", "n0"],
  ] as const) {
    const owner = { client: "tool", id: here };
    const mounts = [{ name: "files", path: "/files", create: { size_bytes: 16 * 1024 ** 2 } }];
    for (const [name, node] of Object.entries({ keeper: there, peer: here })) {
      const request = { template_id, name, node, mounts, owner };
      expect(await must(entry, "POST", "/v1/sandboxes", request)).toMatchObject({
        owner,
        node_id: node,
      });
      await runShell(entry, name, `echo ${name} >> /files/journal; busybox sync`);
    }
    expect(await entry.items(`/v1/sandboxes?cluster=true&owner=tool:${here}`)).toHaveLength(2);
    expect(await entry.items("/v1/sandboxes?cluster=true&owner=other")).toEqual([]);
    const command = ["backup", join(fleet.dir, `${here}.backup`), "--volumes"];
    if (entry === upgraded) {
      // The previous release exports no sandboxes.
      const missing = expect.stringMatching(/missing: sandbox .*keeper.* of n0/);
      expect(await entry.cli(command)).toMatchObject({ code: 3, stderr: missing });
      command.push("--no-sandboxes");
    }
    const backup = await entry.cli(command);
    expect(backup).toMatchObject({ code: 0, stdout: expect.stringContaining("volumes: 1\n") });

    await must(entry, "POST", "/v1/sandboxes/keeper/move", { node: here });
    for (const name of ["peer", "keeper"]) {
      expect(await runShell(entry, name, "cat /files/journal")).toBe("keeper\npeer\n");
      await must(entry, "DELETE", `/v1/sandboxes/${name}`);
    }
    await must(entry, "DELETE", "/v1/volumes/files");
    await fleet.agree();
  }
  expect(fleet.complaints()).toEqual([]);
});
