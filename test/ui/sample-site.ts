/** A browser, and the page with sample data instead of a daemon. */
import { chromium, type Browser, type BrowserContextOptions, type Page } from "playwright-core";
import { afterAll, afterEach, beforeAll, beforeEach } from "vitest";
import { CHROMIUM, watchPage } from "../support/chromium.ts";
import { serveUi, type UiSite } from "../support/ui-site.ts";

export const live = (page: Page) => page.locator('#live[data-state="live"]').waitFor();

/** Serves a new site for each test of a file. `ui.problems` are those of the last opened page. */
export function useSampleSite() {
  let browser: Browser;
  const ui = {} as { site: UiSite; problems: string[] };

  beforeAll(async () => {
    browser = await chromium.launch(CHROMIUM);
  });
  afterAll(async () => browser.close());
  beforeEach(async () => {
    ui.site = await serveUi();
  });
  afterEach(async () => {
    await Promise.all(browser.contexts().map((context) => context.close()));
    await ui.site.close();
  });

  async function open(path: string, options: BrowserContextOptions = {}): Promise<Page> {
    const page = await (await browser.newContext(options)).newPage();
    ui.problems = watchPage(page);
    await page.goto(ui.site.url + path);
    return page;
  }

  /** Names the calls that the service has received. */
  const names = () => ui.site.service.calls.map((call) => call.name);

  return { ui, open, names };
}
