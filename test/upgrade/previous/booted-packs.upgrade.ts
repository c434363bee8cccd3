/** The previous release keeps booted templates in whole files, and this release in packs. */
import { expect, it, onTestFinished } from "vitest";
import type { TestDaemon } from "../../support/daemon.ts";
import { runShell } from "../../support/guest-shell.ts";
import { Fleet, finished, must } from "../fleet.ts";

const READ = "sync; echo 3 > /proc/sys/vm/drop_caches; cat /www/index.html";

it("packs a stored template once no VM has its file, and the previous release still runs it", async () => {
  const fleet = await Fleet.make();
  onTestFinished(() => fleet.remove());
  const node = await fleet.add("qemu");
  const create = async (text: string) =>
    finished(node, await node.submit(await fleet.request(text)));
  const start = async (at: TestDaemon, template_id: string) =>
    String((await must(at, "POST", "/v1/sandboxes", { template_id, node: "self" }))["sandbox_id"]);
  const read = async (id: string) => (await runShell(node, id, READ)).trim();

  const stored = await create("stored");
  const { artifact_id, artifact_digest } = await node.get(`/v1/templates/${stored}`);
  const hex = String(artifact_digest).slice("sha256:".length);
  const first = await start(node, stored);
  await fleet.restart(node, "present");
  const packed = await create("packed");
  expect(await node.names("artifacts/chunks/held")).toEqual([expect.not.stringMatching(hex)]);

  await must(node, "POST", `/v1/sandboxes/${first}/pause`, {});
  await expect.poll(() => node.names(`artifacts/sha256/${hex}`)).not.toContain("rootfs.ext4");
  await must(node, "POST", `/v1/sandboxes/${first}/resume`, {});
  expect([await read(first), await read(await start(node, stored))]).toEqual(["stored", "stored"]);
  expect(await node.get(`/v1/templates/${stored}`)).toMatchObject({ artifact_id, artifact_digest });
  expect(await node.names("templates")).toContain(`${stored}.g1`);

  const expectBoth = async (at: TestDaemon) => {
    for (const [text, id] of Object.entries({ stored, packed })) {
      const ready = [{ status: "READY" }, { status: "READY" }];
      await expect.poll(() => at.items(`/v1/templates/${id}/replicas`)).toMatchObject(ready);
      expect(await read(await start(at, id))).toBe(text);
    }
  };
  await expectBoth(await fleet.add("qemu"));
  await fleet.restart(node, "released");
  await fleet.agree();
  await expectBoth(node);
  expect(await read(first)).toBe("stored");
  expect(fleet.complaints()).toEqual([]);
});
