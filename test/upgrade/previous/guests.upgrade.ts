/** Upgrades one of two nodes with running and paused QEMU guests. */
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import type { Row, TestDaemon } from "../../support/daemon.ts";
import { listDiskFiles } from "../../support/disks.ts";
import { runShell } from "../../support/guest-shell.ts";
import { Fleet, finished, must } from "../fleet.ts";

const shell = async (node: TestDaemon, id: string, script: string): Promise<string> =>
  (await runShell(node, id, script)).trim();

it("keeps running and paused guests and their volumes through an upgrade", async () => {
  const fleet = await Fleet.make();
  onTestFinished(() => fleet.remove());
  const node = await fleet.add("qemu");
  const old = await fleet.add("qemu");
  const template_id = await finished(node, await node.submit(await fleet.request("before")));

  /** Starts a sandbox with its id on its disk and on a volume of its own. */
  const run = async (at: TestDaemon, sandbox_id: string, more: Row = {}) => {
    await must(at, "POST", "/v1/volumes", { name: sandbox_id, size_bytes: 16 * 1024 * 1024 });
    const volumes = [{ name: sandbox_id, path: "/data" }];
    await must(at, "POST", "/v1/sandboxes", { sandbox_id, template_id, volumes, ...more });
    await shell(at, sandbox_id, `echo ${sandbox_id} > /tmp/id; echo ${sandbox_id} > /data/id`);
  };
  /** Reads both files through each node, so that one of the two forwards the request. */
  const expectFiles = async (...ids: string[]) => {
    for (const id of ids) {
      for (const entry of [node, old]) {
        expect(
          await shell(entry, id, "sync; echo 3 > /proc/sys/vm/drop_caches; cat /tmp/id /data/id"),
        ).toBe(`${id}\n${id}`);
      }
    }
  };
  await run(node, "running");
  await run(node, "paused");
  await run(node, "adopted");
  await run(node, "untouched");
  await must(node, "POST", "/v1/sandboxes", { sandbox_id: "plain", template_id });
  await run(old, "at-old");
  await must(node, "POST", "/v1/sandboxes/paused/pause", {});

  await fleet.restart(node, "present");
  await fleet.agree();
  expect(await old.get("/v1/sandboxes/paused")).toMatchObject({ status: "PAUSED" });
  await must(old, "POST", "/v1/sandboxes/paused/resume", {});
  // A size of its own needs a base snapshot, which here boots from the release's guest files.
  await run(node, "sized", { memory: "256Mi" });
  await fleet.installGuest(node, "present");
  await run(node, "later");
  await expectFiles("running", "paused", "at-old", "sized", "later");
  await must(old, "POST", "/v1/sandboxes/at-old/move", { node: "n0" });

  // A build from steps at the old node, whose replica the upgraded node makes.
  const script = `echo built > /www/step.txt # ${"long ".repeat(14_000)}`;
  const steps = [{ type: "run", words: ["sh", "-c", script] }];
  const build = { stages: [{ template: template_id, steps }], distribution_scope: ["n0"] };
  const built = await finished(old, await must(old, "POST", "/v1/templates/build", build));
  await fleet.agree();
  await fleet.expectCompatible();
  const reverse = { ...build, distribution_scope: ["n1"] };
  await finished(old, await must(node, "POST", "/v1/templates/build", reverse));
  await run(node, "leaving", { template_id: built });
  await must(node, "POST", "/v1/sandboxes/leaving/move", { node: "n1" });
  await expectFiles("at-old", "leaving");

  await must(node, "POST", "/v1/sandboxes/running/pause", {});
  await must(node, "POST", "/v1/sandboxes/sized/stop", { grace_s: 0 });
  await run(node, "durable", { durable: true });
  await must(node, "POST", "/v1/sandboxes/durable/pause", {});
  await run(node, "asleep", { sleep_after_s: 10 });
  // VMs of the release get layers while they run, and then the merged layers.
  for (const round of [1, 2, 3, 4, 5]) {
    await shell(node, "plain", `echo ${round} >> /tmp/rounds; sync`);
    await must(node, "POST", "/v1/sandboxes/plain/snapshots", {});
    await shell(node, "adopted", `echo ${round} >> /data/rounds`);
    await must(node, "POST", "/v1/volumes/adopted/snapshots", {});
  }
  await expect
    .poll(() => listDiskFiles(join(node.dataDir, "sandboxes/plain")).length)
    .toBeLessThan(6);
  expect(
    await shell(
      node,
      "plain",
      "echo 3 > /proc/sys/vm/drop_caches; echo $(cat /tmp/rounds /www/index.html)",
    ),
  ).toBe("1 2 3 4 5 before");
  expect(node.output).not.toMatch(/did not get the new layers|layer-merges/);
  await must(node, "POST", "/v1/sandboxes/adopted/move", { node: "n1" });
  await shell(node, "plain", "echo layered > /tmp/id");
  const { snapshot_id } = await must(node, "POST", "/v1/sandboxes/plain/snapshots", {});
  await must(node, "DELETE", "/v1/sandboxes/plain");
  expect(
    await must(node, "POST", `/v1/snapshots/${String(snapshot_id)}/nodes`, { nodes: ["n1"] }),
  ).toMatchObject({ status: "READY" });

  await expect.poll(() => node.get("/v1/sandboxes/asleep")).toHaveProperty("asleep_since");
  await fleet.agree();
  await fleet.expectCompatible();
  for (const action of ["running/resume", "durable/resume", "sized/start"]) {
    await must(node, "POST", `/v1/sandboxes/${action}`, {});
  }
  await expectFiles("running", "paused", "at-old", "sized", "later", "durable", "asleep");
  await expectFiles("adopted", "untouched");
  await must(node, "POST", "/v1/sandboxes", { sandbox_id: "built", template_id: built });
  expect(await shell(node, "built", "cat /www/step.txt")).toBe("built");
  await must(node, "POST", "/v1/sandboxes", { sandbox_id: "back", template_id: snapshot_id });
  expect(await shell(node, "back", "cat /tmp/id")).toBe("layered");
  expect(fleet.complaints()).toEqual([]);
});
