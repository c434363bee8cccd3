/** The page as a project's visitors see it, in a real browser and with real guests. */
import { readFile } from "node:fs/promises";
import { type Browser, type Page, chromium } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { violations } from "../support/axe.ts";
import { CHROMIUM } from "../support/chromium.ts";
import { type TestDaemon, waitFor } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { longCases, longTest } from "../support/long.ts";
import { fillForm, followLink, pressButton } from "../support/page-forms.ts";
import { sharedFolder } from "../support/shared.ts";

let browser: Browser;
let daemon: TestDaemon;
let layout: string;

beforeAll(async () => {
  ({ daemon } = await startWebDaemon());
  layout = await sharedFolder("demo-image", async (dir) => {
    await assembleDemoImage(dir);
  });
  await daemon.request("POST", "/v1/projects", {
    name: "acme",
    max_sandboxes: 5,
    image_paths: [layout],
  });
  browser = await chromium.launch(CHROMIUM);
});
afterAll(() => Promise.all([browser.close(), daemon.remove()]));

async function signIn(role: string): Promise<Page> {
  const { stdout } = await daemon.cli([
    "token",
    "create",
    "--project=acme",
    `--role=${role}`,
    "--json",
  ]);
  const page = await browser.newPage({ baseURL: daemon.url });
  onTestFinished(() => page.close());
  await page.goto("/ui/sign-in");
  await page.locator("[type=password]").fill((JSON.parse(stdout) as { token: string }).token);
  await pressButton(page, "Sign in");
  await page.getByRole("heading", { name: "Project acme" }).waitFor();
  return page;
}

async function startByForm(page: Page, source: string, name: string): Promise<void> {
  await page.goto("/ui/run");
  await fillForm(page, { "Image or template": source, Name: name });
  await page.getByRole("button", { name: "Run sandbox" }).click({ timeout: 240_000 });
}

test("a customer has an overview, starts a sandbox, and finds it by a search", async () => {
  const page = await signIn("write");
  expect(await page.locator("header").innerText()).toContain("acme");
  expect(await violations(page)).toEqual([]);
  await startByForm(page, "web", "checkout");
  await page.locator("#sandbox-use dt").first().waitFor();
  expect(
    (await page.locator("main").innerText()).match(
      /^(Memory|Size|On the host|Move|Resize|Open a terminal)$/gm,
    ),
  ).toEqual(["Memory"]);
  for (const [text, count] of [
    ["ECKO", 1],
    ["demo", 1],
    ["other", 0],
  ] as const) {
    await page.goto(`/ui/sandboxes?text=${text}`);
    expect(await page.locator("tbody tr").count(), text).toBe(count);
  }
});

test("usage has a period, and its CSV has that period's rows", async () => {
  const page = await signIn("read");
  await followLink(page, "Usage");
  const download = async () => {
    const [file] = await Promise.all([
      page.waitForEvent("download"),
      pressButton(page, "Download CSV"),
    ]);
    return readFile(await file.path(), "utf8");
  };
  await waitFor("the usage", async () => (await download()).includes('"acme",'));
  await page.locator("#from").fill("2020-01-01");
  await page.locator("#to").fill("2020-01-31");
  expect((await download()).trim().split("\n")).toHaveLength(1);
});

longTest("an image starts from the form, and a wrong one is explained at its field", async () => {
  const page = await signIn("write");
  await startByForm(page, `oci:${layout}:none`, "shop");
  await page
    .getByText(/is no template, and as an image/)
    .first()
    .waitFor();
  await startByForm(page, `oci:${layout}:demo`, "shop");
  await page.getByRole("link", { name: `oci:${layout}:demo` }).waitFor();
  expect((await daemon.cli(["exec", "acme/shop", "ps"])).stdout).toContain("httpd");
});

test.each(["write", ...longCases(["use", "read"])])(
  "no link that the role %s sees is refused",
  async (role) => {
    const page = await signIn(role);
    const paths = new Map([["/ui/", ""]]);
    const refused: string[] = [];
    for (const [path, from] of paths) {
      const status = (await page.request.get(path)).status();
      if (status >= 400) refused.push(`${path} on ${from}`);
      if (status >= 400 || /\/(files|log|export\/file)$/.test(path)) continue;
      await page.goto(path);
      if ((await page.locator("form .acts .err").count()) > 0)
        refused.push(`the form ${path} on ${from}`);
      const links = await page.evaluate<string[]>(
        `[...document.querySelectorAll('a[href^="/ui/"]')].filter((a) => a.checkVisibility()).map((a) => a.pathname + a.search)`,
      );
      for (const link of links) if (!paths.has(link)) paths.set(link, path);
    }
    expect(paths.size).toBeGreaterThan(15);
    expect(refused).toEqual([]);
  },
);
