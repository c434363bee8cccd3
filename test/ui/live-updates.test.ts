/** Open pages follow changes, also after a cut stream or a restart. */
import type { Page } from "playwright-core";
import { expect, test } from "vitest";
import { BUILDING_JOB, tplId } from "../support/ui-site.ts";
import { live, useSampleSite } from "./sample-site.ts";

const { ui, open, names } = useSampleSite();

/** A page that is resumed gets an update, even if nothing has changed. */
async function update(page: Page): Promise<void> {
  await page.locator("#live").click();
  await page.locator('#live[data-state="paused"]').waitFor();
  await page.evaluate(`new Promise((resolve) => {
    document.addEventListener("page:updated", () => resolve());
    document.querySelector("#live").click();
  })`);
}

test("the end of a job changes the title, the icon and the actions", async () => {
  const page = await open(`/ui/jobs/${BUILDING_JOB}`);
  await live(page);
  ui.site.service.updateJob(BUILDING_JOB, { status: "FAILED", error_message: "the disk is full" });
  await expect.poll(() => page.title()).toMatch(/^Failed/);
  expect(await page.locator("link[rel=icon]").getAttribute("href")).toBe("/ui/icon/bad.svg");
  expect(await page.getByRole("link", { name: "Cancel job" }).count()).toBe(0);
  await page
    .getByText(/the disk is full\./)
    .first()
    .waitFor();
});

test("a live update keeps the focus, typed text and opened details", async () => {
  const page = await open(`/ui/templates`);
  await live(page);
  const filter = page.locator("#filter");
  await filter.pressSequentially("pyth");
  ui.site.service.updateJob(BUILDING_JOB, { progress: 77 });
  await page.locator("progress[value='77']").waitFor();
  expect(await filter.inputValue()).toBe("pyth");
  expect(await page.evaluate("document.activeElement.id")).toBe("filter");

  await page.goto(`${ui.site.url}/ui/templates/${tplId("b")}`);
  await live(page);
  await page.locator("#request summary").click();
  ui.site.service.publish("template", tplId("b"));
  ui.site.service.updateJob(BUILDING_JOB, { progress: 78 });
  await page.locator("progress[value='78']").waitFor();
  expect(await page.locator("#request").getAttribute("open")).not.toBeNull();
});

test("a page whose stream was cut catches up, without repeated lines", async () => {
  const page = await open(`/ui/jobs/${BUILDING_JOB}`);
  await live(page);
  ui.site.service.addLog(BUILDING_JOB, "before the cut");
  await page.getByText("before the cut").waitFor();
  await page.context().setOffline(true);
  ui.site.cutConnections();
  await page.locator('#live[data-state="lost"]').waitFor();
  ui.site.service.addLog(BUILDING_JOB, "during the cut");
  ui.site.service.updateJob(BUILDING_JOB, { progress: 66 });
  await page.context().setOffline(false);
  await page.getByText("during the cut").waitFor();
  await page.locator("progress[value='66']").waitFor();
  expect(await page.locator("#log > li").count()).toBe(8);
});

test("the page loads its state again after the daemon restarts", async () => {
  const page = await open(`/ui/jobs/${BUILDING_JOB}`);
  await live(page);
  ui.site.cutConnections();
  ui.site.service.updateJob(BUILDING_JOB, { progress: 55 });
  ui.site.service.restart();
  await page.locator("progress[value='55']").waitFor();
});

test("the sandboxes that use a template follow the cluster", async () => {
  const page = await open(`/ui/templates/${tplId("a")}`);
  await live(page);
  const refs = page.locator(`#refs-${tplId("a")}`);
  await refs.getByText("1 sandbox uses it").waitFor();
  expect(await refs.locator("tbody tr").innerText()).toMatch(/sb-4c1f\s+node-a\s+Active.*\s+3\s/s);
  ui.site.service.refs.length = 0;
  ui.site.service.publish("template", tplId("a"));
  await refs.getByText("No sandbox uses it.").waitFor();
  expect(ui.problems).toEqual([]);
});

test("download progress updates live, and disappears when all nodes are done", async () => {
  const page = await open(`/ui/templates/${tplId("d")}`);
  await live(page);
  await page.getByText("1 of 4 nodes have all of 128 MiB.").waitFor();
  ui.site.swarms[0] = {
    ...ui.site.swarms[0]!,
    nodes: ui.site.swarms[0]!.nodes.map((node) =>
      node.node_id === "node-2" ? { ...node, have_chunks: 2_048, complete: true } : node,
    ),
  };
  ui.site.service.publish("swarm", "art-1");
  await page.getByText("2 of 4 nodes have all of 128 MiB.").waitFor();
  const [first] = ui.site.swarms[0].nodes;
  const nodes = ["node-1", "node-2", "node-3", "node-4"];
  ui.site.swarms[0] = {
    ...ui.site.swarms[0],
    nodes: nodes.map((node_id) => ({ ...first!, node_id, complete: true })),
  };
  ui.site.service.publish("swarm", "art-1");
  await page.locator(`#swarm-${tplId("d")}`).waitFor({ state: "hidden" });
  expect(ui.problems).toEqual([]);
});

test("the preview of an upgrade outlasts an update, and stopped resnapshots go on", async () => {
  const page = await open("/ui/compat");
  await live(page);
  const field = page.getByLabel("Guest image");
  await field.fill("2.0.0");
  await field.press("Enter");
  await page.getByText("3 could start nowhere until they are made again.").waitFor();
  await live(page);
  await update(page);
  expect(await field.inputValue()).toBe("2.0.0");
  await page.getByText("3 could start nowhere until they are made again.").waitFor();
  await page.goBack();
  await page.locator("#resnapshot").getByRole("link", { name: "Go on" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Go on" }).click();
  await page.getByText("The replacement of stale replicas was resumed.").waitFor();
  expect(names()).toEqual(["resumeResnapshot"]);
  expect(ui.problems).toEqual([]);
});
