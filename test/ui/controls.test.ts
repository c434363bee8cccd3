/** Dialogs, forms with and without script, and keyboard shortcuts. */
import { expect, test } from "vitest";
import { confirmAction, fillForm } from "../support/page-forms.ts";
import { READY_JOB, tplId } from "../support/ui-site.ts";
import { live, useSampleSite } from "./sample-site.ts";

const { ui, open, names } = useSampleSite();

test("a dialog explains why a replica is not ready, and offers to redo it", async () => {
  ui.site.service.templates[2]!.replicas[1]!.node_id = "node-b";
  ui.site.service.templates[2]!.desired_nodes = ["node-a", "node-b"];
  const page = await open(`/ui/templates/${tplId("c")}`);
  await page.getByText("It is not ready on 1 of 1 node.").waitFor();
  const row = page.locator(`[id="replica-${tplId("c")}-node-b"]`);
  await row.getByRole("link", { name: "Why?" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByText("The node is drained.").waitFor();
  await dialog.getByRole("link", { name: "Redo on node-b" }).click();
  await page.getByText("The replica is made again on 1 node: node-b.").waitFor();
  expect(names()).toEqual([]);
  expect(ui.problems).toEqual([]);
});

test("a template in use has no delete button, and its sandboxes are named", async () => {
  const page = await open(`/ui/templates/${tplId("a")}/delete`);
  await page.getByText("In use by 1 sandbox: sb-4c1f.").waitFor();
  expect(await page.locator("main form").count()).toBe(0);
});

test("without script, a visitor can take, find, roll back to and delete snapshots", async () => {
  const page = await open("/ui/sandboxes/sb-4c1f", { javaScriptEnabled: false });
  await page.getByRole("link", { name: "Snapshot", exact: true }).click();
  await page.getByLabel("Name, if you like").fill("from-a-form");
  await page.getByRole("button", { name: "Take snapshot" }).click();
  await page.waitForURL("**/ui/snapshots/snap-1");
  await page.goto(`${ui.site.url}/ui/snapshots`);
  await page.getByRole("searchbox", { name: "Sandbox id" }).fill("sb-4c1f");
  await page.getByRole("button", { name: "Filter" }).click();
  expect(await page.locator("#snapshots tbody tr").count()).toBe(3);
  await page.getByRole("link", { name: "before-upgrade" }).click();
  await page.getByRole("link", { name: "Roll back" }).click();
  await page.getByText("Everything since then is lost").waitFor();
  await page.getByRole("button", { name: "Roll back" }).click();
  await page.getByText("The sandbox was rolled back.").waitFor();
  await page.getByRole("link", { name: "Deliver", exact: true }).click();
  await page.getByLabel("All compatible nodes").check();
  await page.getByRole("button", { name: "Deliver", exact: true }).click();
  await page.getByText("The snapshot was delivered").waitFor();
  await page.getByRole("link", { name: "Delete" }).click();
  await page.getByRole("button", { name: "Delete snapshot" }).click();
  await page.getByText("The snapshot was deleted.").waitFor();
  expect(names()).toEqual([
    ...["createSnapshot", "rollbackSandbox", "deliverSnapshot", "deleteSnapshot"],
  ]);
});

test("an invalid form comes back with its text and its problems, but no password", async () => {
  const page = await open("/ui/templates/new");
  await page.getByLabel("Image", { exact: true }).fill("busybox:1");
  await page.getByLabel("Name").fill("Not Good");
  await page.getByText("Registry login").click();
  await page.getByLabel("Registry password").fill("hunter2");
  await page.getByRole("button", { name: "Create template" }).click();
  await page.getByRole("alert").waitFor();
  const name = page.locator("#f-display_name");
  expect(await name.getAttribute("aria-invalid")).toBe("true");
  expect(await name.inputValue()).toBe("Not Good");
  expect(await page.content()).not.toContain("hunter2");
  expect(names()).toEqual([]);
});

test("keyboard shortcuts lead through the pages, and can be turned off", async () => {
  const page = await open("/ui/");
  await live(page);
  await page.keyboard.press("g");
  await page.keyboard.press("t");
  await page.waitForURL("**/ui/templates");
  await live(page);
  await page.keyboard.press("j");
  await page.keyboard.press("j");
  expect(await page.evaluate("document.activeElement.textContent")).toBe("debian-web");
  await page.keyboard.press("Enter");
  await page.waitForURL(`**/ui/templates/${tplId("a")}`);
  await live(page);
  await page.keyboard.press("p");
  await page.locator('#live[data-state="paused"]').waitFor();

  await page.goto(`${ui.site.url}/ui/help`);
  await page.getByLabel("Keyboard shortcuts").selectOption("off");
  await page.getByLabel("Theme").selectOption("dark");
  await page.getByRole("button", { name: "Save" }).click();
  await page.getByText("Your settings were saved in this browser.").waitFor();
  expect(await page.locator("html").getAttribute("data-theme")).toBe("dark");
  expect(await page.locator("body").getAttribute("data-shortcuts")).toBe("off");
});

test("the first Tab stop is a link that skips to the content", async () => {
  const page = await open(`/ui/jobs/${READY_JOB}`);
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  expect(await page.evaluate("document.activeElement.id")).toBe("main");
});

test("without script, a visitor can create and revoke join tokens", async () => {
  const page = await open("/ui/cluster", { javaScriptEnabled: false });
  await page.getByRole("link", { name: "Make a join token" }).click();
  await page.getByLabel("Good for").fill("1d");
  await page.getByLabel("Nodes that may join").fill("3");
  await page.getByRole("button", { name: "Make token" }).click();
  await page.getByText("templatecenter cluster join tcj1.secret").waitFor();
  expect(ui.site.service.calls[0]?.argument).toEqual({ ttl_seconds: 86_400, uses: 3 });

  await page.getByRole("link", { name: "Back to the cluster" }).click();
  expect(await page.content()).not.toContain("tcj1.secret");
  await page.goto(`${ui.site.url}/ui/cluster/tokens/tok-1/revoke`);
  await page.getByRole("button", { name: "Revoke token" }).click();
  await page.getByText("The token was revoked.").waitFor();
  expect(names()).toEqual(["createJoinToken", "revokeJoinToken"]);
});

test("removing a node opens a dialog first", async () => {
  const page = await open("/ui/cluster");
  await page.locator("#member-node-2").getByRole("link", { name: "Remove" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByText("4 nodes are left.").waitFor();
  await page.keyboard.press("Escape");
  await dialog.waitFor({ state: "hidden" });
  expect(names()).toEqual([]);
  expect(await page.locator("#member-node-1").getByRole("link", { name: "Remove" }).count()).toBe(
    0,
  );
});

test("a form's command follows what is typed, as the server would write it", async () => {
  const page = await open("/ui/run");
  const command = () => page.locator("#same-as code").allTextContents();
  expect(await command()).toEqual(["templatecenter run -d -i -P IMAGE_OR_TEMPLATE"]);
  await fillForm(page, {
    "Image or template": "debian:13",
    Command: "sh -c 'echo $A'",
    Environment: "A=it's\n\n B=2",
    "Private network": "shop",
    "HTTP rules": "deny *",
  });
  await page.getByLabel("No internet").check();
  const expected =
    `templatecenter run -d -P --env 'A=it'"'"'s' --env B=2 --network shop ` +
    "--no-allow-internet-access --http 'deny *' debian:13 sh -c 'echo $A'";
  await expect.poll(command).toEqual([expected]);
  expect(await page.locator("#same-as [data-copy]").getAttribute("data-copy")).toBe(expected);
  await fillForm(page, { Timeout: "soon" });
  await expect.poll(command).toEqual([]);
});

test("the timeout's dialog needs a choice, and shows the command for it", async () => {
  const page = await open("/ui/sandboxes/sb-4c1f");
  await confirmAction(page, "Timeout", "Set timeout");
  const dialog = page.getByRole("dialog");
  await dialog.locator("select:invalid").selectOption("Delete it in 4 hours");
  await expect
    .poll(() => dialog.locator(".cmd code").textContent())
    .toBe("templatecenter sandbox timeout sb-4c1f 4h");
  expect(names()).toEqual([]);
});
