/** Each form that deletes something, now or later, says so. */
import { expect, test } from "vitest";
import type { SandboxInfo } from "../../../src/domain/index.ts";
import { openForm } from "../../support/ui-form.ts";
import { createUiApp, tplId } from "../../support/ui-site.ts";

const SANDBOX = "/ui/sandboxes/sb-4c1f";
const END = "2030-01-01T00:00:00.000Z";

function createSite(change: Partial<SandboxInfo> = {}) {
  const project = { name: "acme", created_at: END, created_by: "socket", max_paused_s: 86_400 };
  const site = createUiApp("full", undefined, () => ({
    projects: { list: () => [project], get: () => project },
  }));
  Object.assign(site.service.sandboxes[0]!, change);
  return site;
}

async function readText(path: string, change?: Partial<SandboxInfo>): Promise<string> {
  const markup = await (await createSite(change).app.request(path)).text();
  return markup.replaceAll(/(<[^>]+>|\s)+/g, " ");
}

test("the timeout's form preselects no time, and changes nothing without a choice", async () => {
  const { app, service } = createSite();
  const form = await openForm(app, `${SANDBOX}/timeout`);
  expect(form.markup.match(/<option value="\w*" selected/g)).toEqual(['<option value="" selected']);
  expect(form.markup).toContain("templatecenter sandbox timeout sb-4c1f TIMEOUT<");
  expect((await form.send({ timeout_s: "" })).status).toBe(400);
  expect(service.calls).toEqual([]);
  await form.send({ timeout_s: "4h" });
  expect(service.calls[0]?.argument).toEqual({ id: "sb-4c1f", timeout_s: 14_400 });
});

test.each<[string, Partial<SandboxInfo>, string]>([
  ["/timeout", {}, "At the timeout it is deleted, and its memory and disk are lost."],
  ["/timeout", {}, "Delete it in 15 minutes"],
  ["/timeout", { on_timeout: "pause" }, "Pause it in 15 minutes"],
  ["/timeout", { idle_timeout_s: 60 }, "replaces its present timeout"],
  ["", { end_at: END }, "It is deleted at 2030-01-01 00:00:00 UTC."],
  ["", { end_at: END }, "Timeout deleted in "],
  ["", { status: "STOPPED", end_at: END }, "Is deleted by its timeout, at 2030-01-01"],
  ["/pause", { delete_after_s: 600 }, "It is deleted when it has been paused for 10m."],
  ["/pause", { project: "acme" }, "deletes it when it has been paused for 1d."],
  ["/stop", { delete_after_s: 600 }, "It is deleted when it has been stopped for 10m."],
  ["/stop", { end_at: END }, "deletes it also while it is stopped."],
  ["/stop", { delete_when: "stopped" }, "Stop and delete"],
  ["/resume", { status: "PAUSED", timeout_s: 300 }, "It is deleted 5m after the resume."],
  ["/resume", { status: "PAUSED" }, "what they have not written to the disk is lost"],
  ["/start", { status: "STOPPED", idle_timeout_s: 60 }, "It is deleted after 1m without use."],
  ["/fork", { timeout_s: 300 }, "Each copy is deleted 5m after its start."],
  ["/files", {}, "They replace files of the same names"],
])("the page %j of a sandbox with %j says: %s", async (path, change, text) => {
  expect(await readText(SANDBOX + path, change)).toContain(text);
});

test.each(["/pause", "/stop", "/fork"])("%s names no deletion if none follows", async (path) => {
  expect(await readText(SANDBOX + path)).not.toContain("delete");
});

test.each([
  ["/ui/run", "after which it is deleted or paused"],
  ["/ui/projects/acme/edit", "at once deletes the sandboxes that are beyond it"],
  ["/ui/volumes/data/copies", "deletes its copies on other nodes"],
  ["/ui/secrets/key/delete", "Its value and its HTTP rules are lost."],
  ["/ui/secrets/key/rules", "an empty field allows every request"],
  ["/ui/networks/shop/pause", "deletes them later"],
  [`/ui/templates/${tplId("a")}/rename`, "The tag of the present name is deleted"],
  ["/ui/selected/sandboxes/stop?id=sb-4c1f", "Those started with --rm are deleted"],
  ["/ui/selected/volumes/delete?id=data", "with their snapshots"],
])("%s says: %s", async (path, text) => {
  expect(await readText(path)).toContain(text);
});
