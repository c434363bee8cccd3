/** On-demand images between a node of the previous release and a node of this release. */
import { expect, it, onTestFinished } from "vitest";
import type { Row, TestDaemon } from "../../support/daemon.ts";
import { runShell } from "../../support/guest-shell.ts";
import { Fleet, finished, must } from "../fleet.ts";

const READ = "sync; echo 3 > /proc/sys/vm/drop_caches; cat /www/index.html";

it("exchanges on-demand images while sandboxes read them", async () => {
  const fleet = await Fleet.make();
  onTestFinished(() => fleet.remove());
  const node = await fleet.add("qemu");
  const old = await fleet.add("qemu");

  const convert = async (at: TestDaemon, text: string, more: Row = {}) => {
    const { container_overrides, ...request } = await fleet.request(text);
    const withoutProbe = { container_overrides: { resources: container_overrides.resources } };
    return finished(at, await at.submit({ ...request, ...withoutProbe, on_demand: true, ...more }));
  };
  const start = async (at: TestDaemon, template_id: string) => {
    await fleet.agree();
    const { sandbox_id } = await must(at, "POST", "/v1/sandboxes", { template_id, node: "self" });
    return String(sandbox_id);
  };
  const read = async (id: string) => (await runShell(node, id, READ)).trim();
  const expectOnBoth = async (templateId: string, text: string) => {
    for (const at of [node, old]) {
      const id = await start(at, templateId);
      expect(await read(id)).toBe(text);
      await must(at, "DELETE", `/v1/sandboxes/${id}`);
    }
  };

  const before = await convert(node, "before");
  const first = await start(node, before);
  await fleet.restart(node, "present");
  await fleet.installGuest(node, "present");
  expect(await read(first)).toBe("before");
  await expectOnBoth(before, "before");

  // The id of a template chooses the node that converts it, and the image chooses a single holder.
  const made = new Map([[before, "before"]]);
  for (const [text, at, copies] of [
    ["a", node, 2],
    ["b", old, 2],
    ["c", node, 1],
    ["d", old, 1],
  ] as const) {
    made.set(await convert(at, text, { copies }), text);
  }
  const steps = [{ type: "run", words: ["sh", "-c", "echo built > /www/index.html"] }];
  const build = { stages: [{ template: before, steps }], start: {}, on_demand: true };
  made.set(await finished(node, await must(node, "POST", "/v1/templates/build", build)), "built");
  const changed = await start(node, before);
  await runShell(node, changed, "echo committed > /www/index.html");
  const commit = { sandbox_id: changed, mode: "filesystem" };
  made.set(
    await finished(node, await must(node, "POST", "/v1/templates/commit", commit)),
    "committed",
  );
  for (const [id, text] of made) await expectOnBoth(id, text);
  expect([await read(first), await read(changed)]).toEqual(["before", "committed"]);
  expect(fleet.complaints()).toEqual([]);
});
