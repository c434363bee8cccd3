/** A browser and two nodes with real guests, and steps in a sandbox's terminal. */
import { chromium, type Browser, type Page } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished } from "vitest";
import { violations } from "../support/axe.ts";
import { CHROMIUM, watchPage } from "../support/chromium.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";
import { followLink } from "../support/page-forms.ts";

export const WIDE = { width: 1280, height: 900 };

/** Starts the browser, the nodes, and the sandbox `one` on node `a` before the tests of a file. */
export function useSandboxSite() {
  const site = {} as { browser: Browser; a: TestDaemon; b: TestDaemon; template: string };

  beforeAll(async () => {
    ({ daemon: site.a, templateId: site.template } = await startWebDaemon());
    site.b = await startMember(site.a, "b");
    await run("one");
    site.browser = await chromium.launch(CHROMIUM);
  });
  afterAll(async () => {
    await site.browser?.close();
    for (const daemon of [site.a, site.b]) await daemon?.remove();
  });

  async function run(name: string): Promise<void> {
    const request = { template_id: site.template, name, labels: { app: "web" } };
    expect((await site.a.request("POST", "/v1/sandboxes", request)).status).toBe(201);
  }

  async function openPage(): Promise<Page> {
    const page = await site.browser.newPage({ viewport: WIDE });
    watchPage(page);
    return page;
  }

  return { site, run, openPage };
}

/** Rows of the terminal. */
export const screen = (page: Page) => page.locator("#terminal .xterm-rows");

export async function openTerminal(page: Page): Promise<void> {
  await followLink(page, "Terminal");
  await page.getByRole("button", { name: /^Open a/ }).click();
  await screen(page).getByText("#").first().waitFor();
}

/** Runs a command that ends by Ctrl-C only. */
export async function sleepIn(page: Page): Promise<void> {
  await page.keyboard.type("sh -c 'echo begun; sleep 1000'\n");
  await screen(page)
    .getByText(/^begun$/)
    .waitFor();
}

/** Colour of the word `green` in the terminal. */
const COLOUR = `(() => {
  const spans = [...document.querySelectorAll("#terminal .xterm-rows span")];
  const green = spans.find((one) => one.textContent === "green");
  return green && getComputedStyle(green).color;
})()`;

/** Uses the terminal of the sandbox `one` on that node's page. */
export async function expectWorkingTerminal(browser: Browser, node: TestDaemon): Promise<void> {
  const context = await browser.newContext({ viewport: WIDE });
  onTestFinished(() => context.close());
  const page = await context.newPage();
  const problems = watchPage(page);
  await page.goto(`${node.url}/ui/sandboxes/one`);
  await openTerminal(page);
  await page.keyboard.type("echo $((6 * 7)) is the answer; stty size || busybox stty size\n");
  await screen(page).getByText("42 is the answer").waitFor();
  const rows = await page.evaluate("document.querySelectorAll('.xterm-rows > div').length");
  await screen(page)
    .getByText(new RegExp(`^${String(rows)} \\d+$`))
    .waitFor();
  await page.keyboard.type("printf '\\033[38;2;10;200;30mgreen\\033[0m\\n'\n");
  await expect.poll(() => page.evaluate(COLOUR)).toBe("rgb(10, 200, 30)");
  await sleepIn(page);
  await page.keyboard.press("Control+c");
  await page.keyboard.type("echo back $?\n");
  await screen(page)
    .getByText(/^back 130$/)
    .waitFor();
  await page.setViewportSize({ width: 800, height: 900 });
  await page.keyboard.type("exit 3\n");
  await page.getByText("The shell has ended with code 3.").waitFor();
  expect(await violations(page)).toEqual([]);
  await openTerminal(page);
  expect(problems).toEqual([]);
}
