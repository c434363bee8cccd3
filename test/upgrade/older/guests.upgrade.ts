/** Upgrades a node with real guests from a release before the previous one. */
import { expect, inject, it, onTestFinished } from "vitest";
import type { TestDaemon } from "../../support/daemon.ts";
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

it("keeps guests and their templates through an upgrade and new guest files", async () => {
  const fleet = await Fleet.make();
  onTestFinished(() => fleet.remove());
  // The first release has no pauses, and its agent cannot start a template's command.
  const isFirstRelease = inject("release") === "b0686d1";
  const node = await fleet.add("qemu");
  const before = await finished(node, await node.submit(await fleet.request("before")));
  await run(node, "first", before);
  await run(node, "second", before);
  if (!isFirstRelease) await must(node, "POST", "/v1/sandboxes/second/pause", {});

  await fleet.restart(node, "present");
  await run(node, "with-old-files", before);
  if (isFirstRelease) {
    const early = await node.submit(await fleet.request("early"));
    expect((await node.ended(early.job_id)).error_message).toContain(
      "templatecenter guest install",
    );
  }

  await fleet.installGuest(node, "present");
  await fleet.expectCompatible();
  await run(node, "with-new-files", before);
  if (!isFirstRelease) await must(node, "POST", "/v1/sandboxes/second/resume", {});
  for (const id of ["first", "second"]) expect(await note(node, id)).toBe(id);
  expect(fleet.complaints()).toEqual([]);
});
