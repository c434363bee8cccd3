/** A browser, and a daemon with real guests and the project `acme`. */
import { type Browser, type Page, chromium } from "playwright-core";
import { afterAll, beforeAll, onTestFinished } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { CHROMIUM } from "../support/chromium.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { fillForm, pressButton } from "../support/page-forms.ts";
import { sharedFolder } from "../support/shared.ts";
import { scaled } from "../support/time-scale.ts";

/** Starts both before the tests of a file. The project may use the images in `site.layout`. */
export function useCustomerSite() {
  let browser: Browser;
  const site = {} as { daemon: TestDaemon; layout: string };

  beforeAll(async () => {
    site.daemon = (await startWebDaemon()).daemon;
    site.layout = await sharedFolder("demo-image", async (dir) => {
      await assembleDemoImage(dir);
    });
    await site.daemon.request("PUT", "/v1/templates/web/sharing", { shared: true });
    await site.daemon.request("POST", "/v1/projects", {
      name: "acme",
      max_sandboxes: 5,
      image_paths: [site.layout],
    });
    browser = await chromium.launch(CHROMIUM);
  });
  afterAll(() => Promise.all([browser.close(), site.daemon.remove()]));

  async function createToken(role: string): Promise<string> {
    const { stdout } = await site.daemon.cli([
      "token",
      "create",
      "--project=acme",
      `--role=${role}`,
      "--json",
    ]);
    return (JSON.parse(stdout) as { token: string }).token;
  }

  async function signIn(role: string): Promise<Page> {
    const token = await createToken(role);
    const page = await browser.newPage({ baseURL: site.daemon.url });
    onTestFinished(() => page.close());
    page.setDefaultTimeout(scaled(60_000));
    await page.goto("/ui/sign-in");
    await page.locator("[type=password]").fill(token);
    await pressButton(page, "Sign in");
    await page.getByRole("heading", { name: "Project acme" }).waitFor();
    return page;
  }

  return { site, createToken, signIn };
}

export async function startByForm(page: Page, source: string, name: string): Promise<void> {
  await page.goto("/ui/run");
  await fillForm(page, { "Image or template": source, Name: name });
  await page.getByRole("button", { name: "Run sandbox" }).click({ timeout: scaled(240_000) });
}
