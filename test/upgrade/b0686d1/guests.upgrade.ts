/** Upgrades one of two nodes with real guests, each version with its own guest files, and back. */
import { cp, rm } from "node:fs/promises";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { buildReleased } from "../../../scripts/lib/released.mjs";
import { guestDir, runCli, type TestDaemon } from "../../support/daemon.ts";
import { Fleet, finished, must } from "../fleet.ts";

/** Stores a word on the sandbox's disk if one is given, and returns the stored one. */
async function note(node: TestDaemon, id: string, word = ""): Promise<string> {
  const { ports } = await node.get(`/v1/sandboxes/${id}`);
  const { port } = (ports as Record<string, { port: number }>)["8080"]!;
  return (await (await fetch(`http://127.0.0.1:${port}/cgi-bin/note?${word}`)).text()).trim();
}

async function run(node: TestDaemon, sandbox_id: string, template_id: string): Promise<void> {
  await must(node, "POST", "/v1/sandboxes", { sandbox_id, template_id });
  expect(await note(node, sandbox_id, sandbox_id)).toBe(sandbox_id);
}

it("keeps guests and their templates through an upgrade and a downgrade", async () => {
  const fleet = await Fleet.make();
  onTestFinished(() => fleet.remove());
  const released = await buildReleased("b0686d1");
  const [oldFiles, files] = [join(released, "../../../guest"), join(fleet.dir, "guest")];
  expect(await runCli(released, ["guest", "install", "--dir", oldFiles])).toMatchObject({
    code: 0,
  });
  const install = async (from: string) => {
    await rm(files, { recursive: true, force: true });
    await cp(from, files, { recursive: true });
  };
  await install(oldFiles);
  const node = await fleet.add("qemu", ["--guest-dir", files]);
  const old = await fleet.add("qemu", ["--guest-dir", oldFiles]);
  const before = await finished(node, await node.submit(await fleet.request("before")));
  await run(node, "first", before);

  await fleet.restart(node, "present");
  await fleet.agree();
  expect(await note(node, "first")).toBe("first");
  await run(node, "second", before);
  const early = await node.submit({
    ...(await fleet.request("early")),
    distribution_scope: ["n0"],
  });
  expect((await node.ended(early.job_id)).error_message).toContain("templatecenter guest install");

  await node.stop();
  await install(guestDir);
  await fleet.restart(node, "present");
  await fleet.agree();
  await run(node, "with-new-files", before);
  // The old node must not consider the upgraded node's replica stale.
  const there = { template_id: before, distribution_scope: ["n0"] };
  await must(old, "POST", "/v1/resolve", there);
  const during = await finished(node, await node.submit(await fleet.request("during")));
  await fleet.agree();
  await must(old, "POST", "/v1/resolve", { ...there, template_id: during });
  await run(old, "at-old", during);
  await run(node, "third", during);

  await must(node, "POST", "/v1/sandboxes/third/pause", {});
  await expect(fleet.restart(node, "released")).rejects.toThrow();
  await node.says("1 with paused sandboxes");
  await fleet.restart(node, "present");
  await must(node, "POST", "/v1/sandboxes/third/resume", {});
  const { traffic_token } = await node.get("/v1/sandboxes/third");
  expect(traffic_token).toBeTypeOf("string");

  await node.stop();
  await install(oldFiles);
  await fleet.restart(node, "released");
  await fleet.agree();
  for (const id of ["first", "second", "third"]) expect(await note(node, id)).toBe(id);
  expect(JSON.stringify(await node.get("/v1/sandboxes/third"))).not.toContain(traffic_token);
  await run(node, "fourth", before);
  expect((await node.request("POST", "/v1/sandboxes", { template_id: during })).status).toBe(409);
  await finished(
    node,
    await must(node, "POST", `/v1/templates/${during}/redo`, { distribution_scope: ["n0"] }),
  );
  await run(node, "fifth", during);
  expect(fleet.complaints()).toEqual([]);
});
