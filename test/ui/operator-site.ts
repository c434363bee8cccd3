/** A browser, and a daemon without VMs that has templates, failures and a snapshot. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { chromium, type Browser, type Page } from "playwright-core";
import { afterAll, beforeAll } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { CHROMIUM, watchPage } from "../support/chromium.ts";
import { TestDaemon } from "../support/daemon.ts";

/** Starts both before the tests of a file, which share one page. */
export function useOperatorSite() {
  const site = {} as { daemon: TestDaemon; page: Page; problems: string[]; image: string };
  let browser: Browser;
  let work: string;

  const build = async (display_name: string, source_image_ref: string): Promise<string> => {
    const request = { display_name, source_image_ref, writable_layer_size: "1Gi" };
    const { job_id } = await site.daemon.submit(request);
    return (await site.daemon.ended(job_id)).template_id;
  };

  beforeAll(async () => {
    work = await mkdtemp(join(tmpdir(), "tc-overview-"));
    site.image = (await assembleDemoImage(join(work, "image"))).reference;
    site.daemon = await TestDaemon.make("rootfs");
    await site.daemon.start();
    const missing = `oci:${join(work, "none")}:1`;
    await build("web", missing);
    await build("web", site.image);
    await build("api", site.image);
    await build("broken", missing);
    const { body } = await site.daemon.request("POST", "/v1/sandboxes", { template_id: "web" });
    await site.daemon.request("POST", `/v1/sandboxes/${String(body["sandbox_id"])}/snapshots`, {
      display_name: "before",
    });
    browser = await chromium.launch(CHROMIUM);
    site.page = await browser.newPage({ viewport: { width: 1280, height: 900 } });
    site.problems = watchPage(site.page);
  });
  afterAll(async () => {
    await browser?.close();
    await site.daemon?.remove();
    await rm(work, { recursive: true, force: true });
  });

  const text = (selector: string): Promise<string> => site.page.locator(selector).innerText();

  return { site, build, text };
}
