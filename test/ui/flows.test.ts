/** Tests what a visitor does: with script, without it, and with the keyboard alone. */
import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { BUILDING_JOB, serveUi, tplId } from "../support/ui-site.ts";
import { live, useSampleSite } from "./sample-site.ts";

const { ui, open, names } = useSampleSite();

test("a running job's progress, phase and log update without a reload", async () => {
  const page = await open(`/ui/jobs/${BUILDING_JOB}`);
  await live(page);
  await page.evaluate('document.body.setAttribute("data-same", "yes")');
  ui.site.service.updateJob(BUILDING_JOB, { progress: 71, phase: "DISTRIBUTING" });
  ui.site.service.addLog(BUILDING_JOB, "<img src=x onerror=alert(1)> is text");
  await page.locator("progress[value='71']").waitFor();
  await page.getByText("<img src=x onerror=alert(1)> is text").waitFor();
  await page.getByText("Distributing (5 of 9) on 1 node.").waitFor();
  expect(await page.locator("#log > li").count()).toBe(7);
  expect(await page.locator("body").getAttribute("data-same")).toBe("yes");
  expect(ui.problems).toEqual([]);
});

test("deleting opens a dialog that says what will happen, and Escape changes nothing", async () => {
  const page = await open(`/ui/templates/${tplId("c")}`);
  const link = page.getByRole("link", { name: "Delete" });
  await link.focus();
  await page.keyboard.press("Enter");
  const dialog = page.getByRole("dialog");
  await dialog.getByText(/is deleted on all nodes/).waitFor();
  await page.keyboard.press("Escape");
  await dialog.waitFor({ state: "hidden" });
  expect(names()).toEqual([]);
  expect(await page.evaluate("document.activeElement.textContent")).toBe("Delete");
  await page.keyboard.press("Enter");
  await dialog.getByRole("button", { name: "Delete template" }).click();
  await page.getByText("The template was deleted.").waitFor();
  expect(names()).toEqual(["deleteTemplate"]);
  expect(ui.problems).toEqual([]);
});

test("without script, a visitor can cancel jobs, run sandboxes and create templates", async () => {
  const page = await open(`/ui/jobs/${BUILDING_JOB}`, { javaScriptEnabled: false });
  await page.getByRole("link", { name: "Cancel job" }).click();
  await page.getByRole("button", { name: "Cancel job" }).click();
  await page.getByText("The cancellation was requested.").waitFor();

  await page.goto(`${ui.site.url}/ui/templates/${tplId("a")}`);
  await page.getByRole("link", { name: "Run sandbox" }).click();
  await page.getByRole("button", { name: "Run sandbox" }).click();
  await page.getByText("The sandbox was started.").waitFor();
  await page.getByRole("link", { name: "Delete", exact: true }).first().click();
  await page.getByRole("button", { name: "Delete sandbox" }).click();
  await page.getByText("The sandbox was deleted.").waitFor();

  await page.goto(`${ui.site.url}/ui/templates/new`);
  await page.getByLabel("Image", { exact: true }).fill("docker.io/library/busybox:1.36");
  await page.getByRole("button", { name: "Create template" }).click();
  await page.getByText("The template was submitted.").waitFor();
  expect(names()).toEqual(["cancelJob", "runSandbox", "deleteSandbox", "createFromImage"]);
});

test("a visitor can make changes after signing in, and the browser stores no token", async () => {
  const token = "a-token-of-the-api";
  const sha256 = createHash("sha256").update(token).digest("hex");
  await ui.site.close();
  ui.site = await serveUi("full", { tokens: [{ name: "api", sha256 }] });
  const page = await open(`/ui/templates/${tplId("c")}/delete`);
  await page.getByLabel("Token").fill("a-wrong-token");
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.getByRole("alert").getByText("The token is unknown.").waitFor();
  expect(await page.getByLabel("Token").inputValue()).toBe("");
  await page.getByLabel("Token").fill(token);
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.getByRole("link", { name: "Sign out" }).waitFor();
  const kept = "JSON.stringify([{ ...localStorage }, { ...sessionStorage }, document.cookie])";
  expect(await page.evaluate(kept)).toBe('[{},{},""]');
  const cookies = await page.context().cookies();
  expect(JSON.stringify(cookies)).not.toContain(token);
  expect(cookies.find(({ name }) => name.endsWith("-signin"))).toMatchObject({
    httpOnly: true,
    sameSite: "Strict",
  });
  await page.getByRole("button", { name: "Delete template" }).click();
  await page.getByText("The template was deleted.").waitFor();
  await page.getByRole("link", { name: "Sign out" }).click();
  await page.getByRole("button", { name: "Sign out" }).click();
  await page.getByRole("heading", { name: "Sign in" }).waitFor();
  expect(names()).toEqual(["deleteTemplate"]);
});

test("a new template appears in an open list, which keeps its filter", async () => {
  const page = await open("/ui/templates?status=READY");
  await live(page);
  const { templates } = ui.site.service;
  templates.push({ ...templates[1]!, template_id: tplId("9"), display_name: "fresh" });
  ui.site.service.publish("template", tplId("9"));
  await page.getByRole("link", { name: "fresh" }).waitFor();
  expect(await page.locator("#templates tbody tr").count()).toBe(2);
});
