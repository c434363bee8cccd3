/** Checks each kind of page and of state in real Chromium: light, dark and narrow. */
import { chromium, type Browser, type Page } from "playwright-core";
import { afterAll, beforeAll, expect, test } from "vitest";
import { COLOUR_RULES, violations } from "../support/axe.ts";
import { CHROMIUM, watchPage } from "../support/chromium.ts";
import { READER_AND_ADMIN } from "../support/http-app.ts";
import { layoutFaults } from "../support/layout-faults.ts";
import {
  BUILDING_JOB,
  FAILED_JOB,
  READY_JOB,
  serveUi,
  SNAP,
  tplId,
  type SiteKind,
  type UiSite,
} from "../support/ui-site.ts";

const PAGES: readonly (readonly [string, SiteKind | "closed" | "reader", string])[] = [
  ["overview", "full", "/ui/"],
  ["overview-empty", "empty", "/ui/"],
  ["templates", "full", "/ui/templates"],
  ["templates-empty", "empty", "/ui/templates"],
  ["templates-no-match", "full", "/ui/templates?status=DELETING"],
  ["template-building", "full", `/ui/templates/${tplId("b")}`],
  ["template-ready", "full", `/ui/templates/${tplId("a")}`],
  ["template-partial", "full", `/ui/templates/${tplId("c")}`],
  ["template-failed", "full", `/ui/templates/${tplId("f")}`],
  ["new", "full", "/ui/templates/new"],
  ["delete", "full", `/ui/templates/${tplId("c")}/delete`],
  ["delete-protected", "full", `/ui/templates/${tplId("f")}/delete`],
  ["labels", "full", `/ui/templates/${tplId("a")}/labels`],
  ["rename", "full", `/ui/templates/${tplId("c")}/rename`],
  ["tags", "full", "/ui/tags"],
  ["tag", "full", "/ui/tags/stable"],
  ["promote", "full", "/ui/tags/stable/move"],
  ["promote-confirm", "full", `/ui/promote?template=${tplId("c")}`],
  ["redo", "full", `/ui/templates/${tplId("c")}/redo`],
  ["template-why-node", "full", `/ui/templates/${tplId("c")}/why?node=node-b`],
  ["artifact", "full", "/ui/artifacts/rfs-1"],
  ["sandboxes", "full", "/ui/sandboxes"],
  ["sandbox", "full", "/ui/sandboxes/sb-4c1f"],
  ["sandbox-of-reader", "reader", "/ui/sandboxes/sb-4c1f"],
  ["sandbox-fork", "full", "/ui/sandboxes/sb-4c1f/fork"],
  ["sandbox-timeout", "full", "/ui/sandboxes/sb-4c1f/timeout"],
  ["sandbox-files", "full", "/ui/sandboxes/sb-4c1f/files?path=/srv"],
  ["sandbox-file", "full", "/ui/sandboxes/sb-4c1f/files/view?path=/start.sh"],
  ["snapshots", "full", "/ui/snapshots"],
  ["snapshot", "full", `/ui/snapshots/${SNAP}`],
  ["snapshot-deliver", "full", `/ui/snapshots/${SNAP}/deliver`],
  ["snapshot-take", "full", "/ui/sandboxes/sb-4c1f/snapshot"],
  ["jobs", "full", "/ui/jobs"],
  ["job-running", "full", `/ui/jobs/${BUILDING_JOB}`],
  ["job-failed", "full", `/ui/jobs/${FAILED_JOB}`],
  ["job-ready", "full", `/ui/jobs/${READY_JOB}`],
  ["nodes", "full", "/ui/nodes"],
  ["node", "full", "/ui/nodes/node-a"],
  ["node-empty", "empty", "/ui/nodes/node-a"],
  ["cluster", "full", "/ui/cluster"],
  ["cluster-empty", "empty", "/ui/cluster"],
  ["access-tokens", "full", "/ui/tokens"],
  ["access-token-new", "full", "/ui/tokens/new"],
  ["audit", "full", "/ui/audit?actor=ci"],
  ["compat", "full", "/ui/compat"],
  ["compat-many", "two", "/ui/compat"],
  ["compat-row", "full", `/ui/compat/${tplId("a")}`],
  ["compat-preview", "full", "/ui/compat/preview?guest_image=2.0.0&kernel=6.12"],
  ["storage", "full", "/ui/storage"],
  ["collect", "full", "/ui/storage/collect"],
  ["retention", "full", "/ui/storage/retention"],
  ["retention-tried", "two", "/ui/storage/retention?keep_last=2&unused_ttl=30d"],
  ["export", "full", `/ui/templates/${tplId("a")}/export`],
  ["import", "full", "/ui/import"],
  ["cluster-no-quorum", "two", "/ui/cluster"],
  ["overview-no-quorum", "two", "/ui/"],
  ["template-spreading", "full", `/ui/templates/${tplId("d")}`],
  ["token-new", "full", "/ui/cluster/tokens/new"],
  ["token-new-alone", "empty", "/ui/cluster/tokens/new"],
  ["token-revoke", "full", "/ui/cluster/tokens/tok-1/revoke"],
  ["remove", "full", "/ui/cluster/members/node-2/remove"],
  ["remove-blocked", "two", "/ui/cluster/members/node-2/remove"],
  ["drain", "full", "/ui/nodes/node-a/drain"],
  ["run", "full", "/ui/run"],
  ["sandbox-resize", "full", "/ui/sandboxes/sb-4c1f/resize"],
  ["selected", "full", "/ui/selected/sandboxes/delete?id=sb-4c1f"],
  ["volumes", "full", "/ui/volumes"],
  ["network", "full", "/ui/networks/shop"],
  ["secret", "full", "/ui/secrets/key"],
  ["webhooks", "full", "/ui/webhooks"],
  ["webhook", "full", "/ui/webhooks/release-robot"],
  ["projects", "full", "/ui/projects"],
  ["project", "full", "/ui/projects/acme"],
  ["project-new", "full", "/ui/new-project"],
  ["usage", "full", "/ui/usage"],
  ["doctor", "full", "/ui/doctor"],
  ["graphs-day", "full", "/ui/graphs?range=day"],
  ["sign-in", "closed", "/ui/sign-in"],
  ["delete-of-reader", "reader", `/ui/templates/${tplId("c")}/delete`],
  ["help", "full", "/ui/help"],
  ["problem", "full", "/ui/jobs/none"],
];

let browser: Browser;
let sites: Record<SiteKind | "closed" | "reader", UiSite>;
/**
 * One browser page for all tests. Each site page is loaded once and then also shown dark and
 * narrow.
 */
let page: Page;
let problems: string[];

beforeAll(async () => {
  browser = await chromium.launch(CHROMIUM);
  page = await (await browser.newContext()).newPage();
  problems = watchPage(page);
  sites = {
    full: await serveUi("full"),
    empty: await serveUi("empty"),
    two: await serveUi("two"),
    closed: await serveUi("full", { tokens: [{ name: "api", sha256: "00".repeat(32) }] }),
    reader: await serveUi("full", READER_AND_ADMIN),
  };
  await page.goto(`${sites.reader.url}/ui/sign-in`);
  await page.getByLabel("Token").fill("reader");
  await page.getByRole("button", { name: "Sign in" }).click();
  await page.getByRole("link", { name: "Sign out" }).waitFor();
});
afterAll(async () => {
  await browser.close();
  await sites.full.close();
  await sites.empty.close();
  await sites.two.close();
  await sites.closed.close();
  await sites.reader.close();
});

async function shoot(name: string): Promise<void> {
  const folder = process.env["UI_SHOTS"];
  if (folder !== undefined)
    await page.screenshot({ path: `${folder}/${name}.png`, fullPage: true });
}

const overflow = (): Promise<number> =>
  page.evaluate("document.documentElement.scrollWidth - innerWidth");

test.each(PAGES)("%s (%s) is accessible, fits and violates no policy", async (name, kind, path) => {
  // The previous page may report problems while it unloads, so they are cleared afterwards.
  await page.goto("about:blank");
  problems.length = 0;
  await page.setViewportSize({ width: 1280, height: 900 });
  await page.emulateMedia({ colorScheme: "light" });
  const response = await page.goto(sites[kind].url + path);
  expect(await page.title()).toContain("templatecenter");
  // Parts that load after the page must be there too.
  await page.locator('main [hx-trigger="load"]').first().waitFor({ state: "detached" });
  await shoot(`${name}-light`);
  expect.soft(await layoutFaults(page)).toEqual([]);
  expect(await violations(page)).toEqual([]);
  expect(await overflow()).toBeLessThanOrEqual(0);

  // The elements and their positions are the same, so only the rules about colours can find more.
  await page.emulateMedia({ colorScheme: "dark" });
  await shoot(`${name}-dark`);
  expect(await violations(page, COLOUR_RULES)).toEqual([]);

  await page.emulateMedia({ colorScheme: "light" });
  await page.setViewportSize({ width: 390, height: 900 });
  await shoot(`${name}-narrow`);
  expect.soft(await layoutFaults(page)).toEqual([]);
  expect(await violations(page)).toEqual([]);
  expect(await overflow()).toBeLessThanOrEqual(0);
  // The browser reports the status of a page that is a refusal.
  const ownStatus = `a status of ${response?.status()}`;
  expect(problems.filter((text) => !text.includes(ownStatus))).toEqual([]);
});
