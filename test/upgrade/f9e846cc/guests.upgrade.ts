/** Upgrades one of two nodes with running and paused QEMU guests, and downgrades it again. */
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { buildReleased } from "../../../scripts/lib/released.mjs";
import { buildExecutable } from "../../support/build.ts";
import { runCli, type TestDaemon } from "../../support/daemon.ts";
import { Fleet, finished, must } from "../fleet.ts";

/** Runs a shell script in a sandbox through the node's API, and returns its output. */
async function shell(node: TestDaemon, id: string, script: string): Promise<string> {
  const result = await node.cli(["sandbox", "exec", id, "--", "sh", "-c", script]);
  expect(result).toMatchObject({ code: 0, stderr: "" });
  return result.stdout.trim();
}

it("keeps running and paused guests and their volumes through an upgrade and back", async () => {
  const fleet = await Fleet.make();
  onTestFinished(() => fleet.remove());
  const released = await buildReleased("f9e846cc");
  const guestFiles = join(released, "../../../guest");
  const installed = await runCli(released, ["guest", "install", "--dir", guestFiles]);
  expect(installed).toMatchObject({ code: 0 });
  const node = await fleet.add("qemu", ["--guest-dir", guestFiles]);
  const old = await fleet.add("qemu", ["--guest-dir", guestFiles]);
  const template_id = await finished(node, await node.submit(await fleet.request("before")));

  /** Starts a sandbox with its id on its disk and on a volume of its own. */
  const run = async (at: TestDaemon, sandbox_id: string) => {
    await must(at, "POST", "/v1/volumes", { name: sandbox_id, size_bytes: 16 * 1024 * 1024 });
    const volumes = [{ name: sandbox_id, path: "/data" }];
    await must(at, "POST", "/v1/sandboxes", { sandbox_id, template_id, volumes });
    await shell(at, sandbox_id, `echo ${sandbox_id} > /tmp/id; echo ${sandbox_id} > /data/id`);
  };
  /** Reads both files through each node, so that one of the two forwards the request. */
  const expectFiles = async (...ids: string[]) => {
    for (const id of ids) {
      for (const entry of [node, old]) {
        expect(await shell(entry, id, "cat /tmp/id /data/id")).toBe(`${id}\n${id}`);
      }
    }
  };
  await run(node, "running");
  await run(node, "paused");
  await run(old, "at-old");
  await must(node, "POST", "/v1/sandboxes/paused/pause", {});

  await fleet.restart(node, "present");
  await fleet.agree();
  expect(await old.get("/v1/sandboxes/paused")).toMatchObject({ status: "PAUSED" });
  await must(old, "POST", "/v1/sandboxes/paused/resume", {});
  await run(node, "later");
  await expectFiles("running", "paused", "at-old", "later");

  // A build from steps at the old node, whose replica the upgraded node makes.
  const steps = [{ type: "run", words: ["sh", "-c", "echo built > /www/step.txt"] }];
  const build = { stages: [{ template: template_id, steps }], distribution_scope: ["n0"] };
  const built = await finished(old, await must(old, "POST", "/v1/templates/build", build));
  await must(node, "POST", "/v1/sandboxes/running/pause", {});
  await must(node, "POST", "/v1/sandboxes", { sandbox_id: "plain", template_id });
  await shell(node, "plain", "echo layered > /tmp/id");
  const { snapshot_id } = await must(node, "POST", "/v1/sandboxes/plain/snapshots", {});
  await must(node, "DELETE", "/v1/sandboxes/plain");

  // The release cannot run memory layers, and refuses the data folder until they are expanded.
  const present = await buildExecutable();
  const expand = () => runCli(present, ["guest", "expand-memory", "--data-dir", node.dataDir]);
  expect((await expand()).stderr).toContain("stop the daemon first");
  await expect(fleet.restart(node, "released")).rejects.toThrow();
  expect(node.output).toContain("snapshot.json was stored in version 2");
  const folders = [`templates/${String(snapshot_id)}`, "sandboxes/running"];
  const stdout = folders.map((folder) => `${join(node.dataDir, folder)}\n`).join("");
  expect(await expand()).toEqual({ code: 0, stdout, stderr: "" });
  await fleet.restart(node, "released");
  await fleet.agree();
  await must(node, "POST", "/v1/sandboxes/running/resume", {});
  await expectFiles("running", "paused", "later");
  await must(node, "POST", "/v1/sandboxes", { sandbox_id: "built", template_id: built });
  expect(await shell(node, "built", "cat /www/step.txt")).toBe("built");
  await must(node, "POST", "/v1/sandboxes", { sandbox_id: "back", template_id: snapshot_id });
  expect(await shell(node, "back", "cat /tmp/id")).toBe("layered");
  expect(fleet.complaints()).toEqual([]);
});
