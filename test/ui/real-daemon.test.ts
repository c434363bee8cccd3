/**
 * Uses the page of the real daemon in a real browser: requests, builds, runs and deletes a
 * template.
 */
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { chromium, type Browser, type Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { CHROMIUM, watchPage } from "../support/chromium.ts";
import { TestDaemon } from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";

let browser: Browser;
let page: Page;
let daemon: TestDaemon;
let work: string;
let image: string;
let problems: string[];

beforeAll(async () => {
  work = await mkdtemp(join(tmpdir(), "tc-page-"));
  image = (await assembleDemoImage(join(work, "image"))).reference;
  daemon = await guestDaemon();
  await daemon.start();
  browser = await chromium.launch(CHROMIUM);
  page = await browser.newPage({ viewport: { width: 1280, height: 900 } });
  problems = watchPage(page);
});

afterAll(async () => {
  await browser?.close();
  await daemon?.remove();
  await rm(work, { recursive: true, force: true });
});

test("an empty daemon says what to do first", async () => {
  await page.goto(daemon.url);
  expect(new URL(page.url()).pathname).toMatch(/^\/ui\/?$/);
  await page.getByRole("heading", { level: 1, name: "Overview" }).waitFor();
  expect(await page.getByRole("link", { name: "New template" }).count()).toBeGreaterThan(0);
});

test("a template requested on the page becomes READY without a reload", async () => {
  await page.goto(`${daemon.url}/ui/templates/new`);
  await page.evaluate(
    "document.querySelectorAll('details').forEach((one) => { one.open = true; })",
  );
  await page.locator('[name="source_image_ref"]').fill(image);
  await page.locator('[name="display_name"]').fill("from-the-page");
  await page.locator('[name="writable_layer_size"]').fill("1Gi");
  for (const [name, value] of [
    ["container_overrides.resources.mem", "128Mi"],
    ["exposed_ports", "8080"],
    ["container_overrides.probe.port", "8080"],
    ["container_overrides.probe.path", "/health"],
  ] as const) {
    const field = page.locator(`[name="${name}"]`);
    await field.fill(value);
  }
  await page.locator('main form button[type="submit"]').first().click();
  await page.waitForURL(/\/ui\/(jobs|templates)\/(?!new)/);
  // No reload: the event stream brings the end of the job and the actions that are possible then.
  await page
    .getByText(/Run a sandbox/)
    .first()
    .waitFor();
  await expect
    .poll(async () => (await daemon.request("GET", "/v1/templates/from-the-page")).body["status"])
    .toBe("READY");
  await page.goto(`${daemon.url}/ui/templates/from-the-page`);
  const text = await page.locator("main").innerText();
  for (const phase of ["Pulling", "Unpacking", "Building ext4", "Snapshotting", "Registering"]) {
    expect(text).toContain(phase);
  }
  expect(text).toContain("phase SNAPSHOTTING");
});

test("the page shows the template's compat, scans it again, and previews an upgrade", async () => {
  await page.goto(`${daemon.url}/ui/compat`);
  const cell = page.locator("#heat-map td.ok");
  expect(await cell.innerText()).toBe("OK");
  await page.getByRole("link", { name: "Scan all nodes" }).click();
  await page.getByRole("dialog").getByRole("button", { name: "Scan all nodes" }).click();
  await page.getByText("The nodes were scanned.").waitFor();
  expect(await cell.innerText()).toBe("OK");
  await page.getByLabel("Guest image").fill("9.0");
  await page.getByRole("button", { name: "Preview" }).click();
  await page.getByText("1 could start nowhere until they are made again.").waitFor();
  // A real node has long versions, unlike the sample data.
  await page.setViewportSize({ width: 360, height: 800 });
  for (const path of ["", "/from-the-page", "/preview?agent=9"]) {
    await page.goto(`${daemon.url}/ui/compat${path}`);
    expect.soft(await page.evaluate("document.documentElement.scrollWidth"), path).toBe(360);
  }
  await page.setViewportSize({ width: 1280, height: 900 });
});

test("the page redoes only the template's memory, after saying on which nodes", async () => {
  await page.goto(`${daemon.url}/ui/templates/from-the-page`);
  await page.getByRole("link", { name: "Redo", exact: true }).click();
  await page.getByLabel(/Memory only/).check();
  await page.getByText(/^The replica is made again on 1 node: /).waitFor();
  await page.getByText(/root filesystem stays unchanged/).waitFor();
  await page.getByRole("button", { name: "Redo" }).click();
  await page.waitForURL(/\/ui\/jobs\//);
  const done = page.locator("main").getByText(/^Finished in .*\. It made replicas on 1 of 1 node/);
  await done.waitFor();
});

test("the page sets labels, tags and protection, and finds the template by its label", async () => {
  await page.goto(`${daemon.url}/ui/templates/from-the-page`);
  await page.getByRole("link", { name: "Edit labels" }).click();
  await page.getByLabel("Labels", { exact: true }).fill("team=web\nstage=production");
  await page.getByRole("button", { name: "Save labels" }).click();
  await page.getByText("The labels were saved.").waitFor();
  await page.goto(`${daemon.url}/ui/templates?label=stage%3Dproduction`);
  expect(await page.locator("#templates tbody tr").count()).toBe(1);
  await page.goto(`${daemon.url}/ui/templates?label=stage%3Dtest`);
  await page.getByText("Nothing matches").waitFor();

  await page.goto(`${daemon.url}/ui/promote?template=from-the-page`);
  await page.getByLabel("Tag", { exact: true }).fill("production");
  await page.getByRole("button", { name: "Promote" }).click();
  await page.getByText("The tag was pointed at the template.").waitFor();
  const { body } = await daemon.request("GET", "/v1/templates/production");
  expect(body["display_name"]).toBe("from-the-page");

  await page.goto(`${daemon.url}/ui/templates/from-the-page`);
  await page.getByRole("link", { name: "Protect", exact: true }).click();
  await page.getByRole("button", { name: "Protect", exact: true }).click();
  await page.getByText("The protection was turned on.").waitFor();
  expect(await page.getByRole("link", { name: "Delete", exact: true }).count()).toBe(0);
  await page.getByRole("link", { name: "Unprotect" }).click();
  await page.getByRole("button", { name: "Unprotect" }).click();
  await page.getByText("The protection was ended.", { exact: true }).waitFor();
});

test("a template can be exported and imported again, but not as a damaged bundle", async () => {
  await page.goto(`${daemon.url}/ui/templates/from-the-page`);
  await page.getByRole("link", { name: "Export" }).click();
  const [download] = await Promise.all([
    page.waitForEvent("download"),
    page.getByRole("button", { name: "Download bundle" }).click(),
  ]);
  expect(download.suggestedFilename()).toMatch(/^tpl-[0-9a-f]+\.bundle$/);
  const file = join(work, "page.bundle");
  await download.saveAs(file);

  const bytes = await readFile(file);
  const damaged = join(work, "damaged.bundle");
  const middle = bytes.length >> 1;
  bytes.writeUInt8(bytes.readUInt8(middle) ^ 1, middle);
  await writeFile(damaged, bytes);
  const send = async (path: string) => {
    await page.goto(`${daemon.url}/ui/import`);
    await page.getByLabel("Name").fill("came-back");
    await page.getByLabel("Under a new id").check();
    await page.getByLabel("File").setInputFiles(path);
    await page.getByRole("button", { name: "Import" }).click();
  };
  await send(damaged);
  await page.getByText("The file is damaged or not a bundle.").waitFor();
  expect(await page.getByLabel("Name").inputValue()).toBe("came-back");
  // The browser reports every failed request as a problem.
  expect(problems.splice(0).join()).toMatch(/^Failed to load resource: .* 422/);

  await send(file);
  await page.waitForURL(/\/ui\/jobs\//);
  const done = page.locator("main").getByText(/^Finished in .*\. It made replicas on 1 of 1 node/);
  await done.waitFor();
  const { body } = await daemon.request("GET", "/v1/templates/came-back");
  expect(body).toMatchObject({ status: "READY", labels: { team: "web" } });
});

test("the retention page shows the rule in force and tries another", async () => {
  await page.goto(`${daemon.url}/ui/storage/retention`);
  await page.getByText("No rule is in force. No template is deleted automatically.").waitFor();
  await page.getByLabel("Keep last").fill("1");
  await page.getByRole("button", { name: "Try" }).click();
  await page.getByText("The rule applies to no template now.").waitFor();
});

test("the node list shows this host, and the job list the finished job", async () => {
  await page.goto(`${daemon.url}/ui/nodes`);
  await page.locator("main", { hasText: "qemu" }).waitFor();
  await page.goto(`${daemon.url}/ui/jobs`);
  await page
    .locator("main", { hasText: "CREATE" })
    .or(page.locator("main", { hasText: "Create" }))
    .first()
    .waitFor();
});

test("the node's page shows a running sandbox, which protects its template", async () => {
  const { body } = await daemon.request("POST", "/v1/sandboxes", { template_id: "from-the-page" });
  const id = String(body["sandbox_id"]);
  const node = await daemon.request("GET", "/v1/nodes/self");
  await page.goto(`${daemon.url}/ui/nodes/${String(node.body["node_id"])}`);
  await page.getByRole("link", { name: id }).click();
  const refused = await daemon.request("DELETE", "/v1/templates/from-the-page");
  expect(refused).toMatchObject({ status: 409, body: { code: "template_in_use" } });
  await page.getByRole("link", { name: "Snapshot", exact: true }).click();
  await page.getByLabel("Name, if you like").fill("from-its-page");
  await page.getByRole("button", { name: "Take snapshot" }).click();
  await page.waitForURL(/\/ui\/snapshots/);
  await page.goto(`${daemon.url}/ui/snapshots?sandbox_id=${id}`);
  await page.getByRole("link", { name: "from-its-page" }).click();
  const main = page.locator("main");
  await main.getByText(/^Memory and disk of sandbox /).waitFor();
  await main.getByText("No sandbox uses it.", { exact: true }).waitFor();
  expect(await page.locator(".lineage li").count()).toBe(2);
  await page.getByRole("link", { name: "Delete" }).click();
  await page.getByRole("button", { name: "Delete snapshot" }).click();
  const left = async () =>
    (await daemon.request("GET", `/v1/snapshots?sandbox_id=${id}`)).body["items"];
  await expect.poll(left).toEqual([]);
  await daemon.request("DELETE", `/v1/sandboxes/${id}`);
});

test("a node that is configured to run no sandboxes does not report that as a problem", async () => {
  const builder = await TestDaemon.make("rootfs");
  try {
    await builder.start();
    await page.goto(`${builder.url}/ui/`);
    await page.getByText("Nothing needs your attention.").first().waitFor();
    expect(await page.locator("main").innerText()).not.toContain("Needs you");
  } finally {
    // The open page would report a problem when the daemon goes away.
    await page.goto("about:blank");
    await builder.remove();
  }
});

test("the browser has reported no problems", () => {
  expect(problems).toEqual([]);
});
