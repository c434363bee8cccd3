/** A visitor makes a real daemon's first template on the page. */
import { mkdtemp, rm } from "node:fs/promises";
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

/** An empty daemon says what to do first. */
async function openEmptyOverview(): Promise<void> {
  await page.goto(daemon.url);
  expect(new URL(page.url()).pathname).toMatch(/^\/ui\/?$/);
  await page.getByRole("heading", { level: 1, name: "Overview" }).waitFor();
  expect(await page.getByRole("link", { name: "New template" }).count()).toBeGreaterThan(0);
}

/** A template requested on the page becomes READY without a reload. */
async function requestTemplate(): Promise<void> {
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
}

/** The page shows the template's compat, and previews an upgrade. */
async function previewUpgrade(): Promise<void> {
  await page.goto(`${daemon.url}/ui/compat`);
  const cell = page.locator("#heat-map td.ok");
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
}

test("a visitor's first template boots, and the browser reports no problems", async () => {
  await openEmptyOverview();
  await requestTemplate();
  await previewUpgrade();
  expect(problems).toEqual([]);
});
