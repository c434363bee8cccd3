/** Uses a real daemon's page, with failures, snapshots and sandboxes, on a desktop and a phone. */
import { execFile } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { chromium, type Browser, type Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { CHROMIUM, watchPage } from "../support/chromium.ts";
import { TestDaemon } from "../support/daemon.ts";

let daemon: TestDaemon;
let browser: Browser;
let page: Page;
let problems: string[];
let work: string;
let image: string;

const build = async (display_name: string, source_image_ref: string): Promise<string> => {
  const request = { display_name, source_image_ref, writable_layer_size: "1Gi" };
  const { job_id } = await daemon.submit(request);
  return (await daemon.ended(job_id)).template_id;
};

beforeAll(async () => {
  work = await mkdtemp(join(tmpdir(), "tc-overview-"));
  image = (await assembleDemoImage(join(work, "image"))).reference;
  daemon = await TestDaemon.make("rootfs");
  await daemon.start();
  const missing = `oci:${join(work, "none")}:1`;
  await build("web", missing);
  await build("web", image);
  await build("api", image);
  await build("broken", missing);
  const { body } = await daemon.request("POST", "/v1/sandboxes", { template_id: "web" });
  await daemon.request("POST", `/v1/sandboxes/${String(body["sandbox_id"])}/snapshots`, {
    display_name: "before",
  });
  browser = await chromium.launch(CHROMIUM);
  page = await browser.newPage({ viewport: { width: 1280, height: 900 } });
  problems = watchPage(page);
});
afterAll(async () => {
  await browser?.close();
  await daemon?.remove();
  await rm(work, { recursive: true, force: true });
});

const text = (selector: string): Promise<string> => page.locator(selector).innerText();

test("the overview lists the failure that nobody has fixed, and folds the other away", async () => {
  await page.goto(`${daemon.url}/ui/`);
  expect(await text("#attention > ul")).toContain("broken");
  expect(await text("#attention > ul")).not.toContain("web");
  const settled = page.locator("#settled");
  await settled.getByText("1 earlier failure").click();
  await settled.getByRole("link", { name: "web" }).waitFor();
});

test("snapshots are no templates in counts and lists, on the page and in the terminal", async () => {
  expect(await text("#tiles a:first-child")).toMatch(/Templates\s+4\s/);
  expect(await text("#recent-templates")).not.toContain("before");
  await page.goto(`${daemon.url}/ui/templates`);
  expect(await page.locator("#templates tbody tr").count()).toBe(4);
  expect((await daemon.cli(["tpl", "list"])).stdout).not.toContain("snap-");
  expect((await daemon.cli(["snapshot", "list"])).stdout).toContain("before");
  const kinds = async (query: string) =>
    new Set((await daemon.items(`/v1/templates${query}`)).map(({ kind }) => kind));
  expect(await kinds("?kind=template")).toEqual(new Set(["template"]));
  // Programs for the first release expect both.
  expect(await kinds("")).toEqual(new Set(["template", "snapshot"]));
});

test("the size on disk is what the files take, and far below the template's own", async () => {
  const one = await daemon.get("/v1/templates/web");
  const digest = String(one["artifact_digest"]).replace("sha256:", "");
  const files = ["rootfs.ext4", "chunks.bin"].map((name) =>
    join(daemon.dataDir, "artifacts/sha256", digest, name),
  );
  const { stdout } = await promisify(execFile)("du", ["-c", "-B1", ...files]);
  const total = Number(/(\d+)\s+total/.exec(stdout)?.[1]);
  expect(one["artifact_disk_bytes"]).toBe(total);
  expect(Number(one["artifact_size_bytes"])).toBeGreaterThan(20 * total);
});

test("a failed job's bar stops where it failed, and a snapshot's job says what it did", async () => {
  await page.goto(`${daemon.url}/ui/jobs`);
  await page.locator("#jobs").getByText("Snapshot taken").waitFor();
  expect(await text("#jobs")).not.toContain("0 of 1");
  await page.locator("#jobs tr", { hasText: "broken" }).locator("a.row").click();
  await page.getByText("Stopped at 5 %").waitFor();
  expect(await page.locator("progress").getAttribute("value")).toBe("5");
});

test.each(["", "templates", "jobs", "snapshots", "nodes"])(
  "on a phone, /ui/%s shows every cell of its rows without scrolling sideways",
  async (path) => {
    await page.setViewportSize({ width: 390, height: 800 });
    await page.goto(`${daemon.url}/ui/${path}`);
    await page.locator("td[data-th]").first().waitFor();
    const hidden = await page.evaluate(
      "[...document.querySelectorAll('nav a, .rows td, .rows tbody th')]" +
        ".filter((e) => e.getBoundingClientRect().right > innerWidth).map((e) => e.innerText)",
    );
    expect(hidden).toEqual([]);
  },
);

test("the browser has reported no problems", () => {
  expect(problems).toEqual([]);
});
