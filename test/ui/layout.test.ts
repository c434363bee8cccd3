/** Follows the links of a site with long names and 2,000 rows, and checks each kind of page. */
import type { Page } from "playwright-core";
import { expect, test } from "vitest";
import { layoutFaults } from "../support/layout-faults.ts";
import { scaled } from "../support/time-scale.ts";
import { idOf, nameOf, useLargeSite } from "./large-site.ts";

const { open } = useLargeSite();
const SANDBOX = `/ui/sandboxes/${idOf("sb", 4)}`;
const MAX_PAGE_BYTES = 200 * 1024;

/** The first rows have short names, so pages with long names and large parts are named here. */
const STARTS = [
  "/ui/",
  SANDBOX,
  `${SANDBOX}/files?path=/srv/many`,
  ...["networks", "volumes", "secrets", "tags", "projects"].map(
    (list) => `/ui/${list}/${nameOf(1)}`,
  ),
  `/ui/snapshots/${idOf("snap", 1)}`,
];

/** Pages that differ only in a name or id are of one kind. */
const kindOf = (path: string): string => path.replace(/\?.*/, "").replaceAll(/[^/]*\d[^/]*/g, "*");

const LINKS = `[...document.querySelectorAll('a[href^="/ui/"]:not([download])')].map((a) => a.pathname + a.search)`;

async function findFaults(page: Page, name: string, width: number): Promise<string[]> {
  await page.setViewportSize({ width, height: 900 });
  const folder = process.env["UI_SHOTS"];
  if (folder !== undefined)
    await page.screenshot({
      path: `${folder}/${name.replaceAll(/\W+/g, "-").slice(1)}-${width}.png`,
    });
  const overflow = await page.evaluate<number>("document.documentElement.scrollWidth - innerWidth");
  const faults = [
    ...new Set(await layoutFaults(page)),
    ...(overflow > 0 ? ["scrolls sideways"] : []),
  ];
  return faults.map((fault) => `${name} at ${width} px: ${fault}`);
}

test(
  "no page cuts off a button or a table, on a desktop or a phone, and none is large",
  async () => {
    const page = await open("/ui/help");
    const paths = new Map(STARTS.map((path) => [kindOf(path), path]));
    const faults: string[] = [];
    for (const [kind, path] of paths) {
      if (/\/(log|export\/file)$/.test(kind)) continue;
      const response = await page.goto(path);
      const bytes = (await response?.body())?.length ?? 0;
      if (bytes > MAX_PAGE_BYTES) faults.push(`${kind} has ${bytes} bytes`);
      if (response?.status() === 500) faults.push(`${kind} has failed`);
      await page.locator('main [hx-trigger="load"]').first().waitFor({ state: "detached" });
      faults.push(...(await findFaults(page, kind, 390)), ...(await findFaults(page, kind, 1280)));
      for (const link of await page.evaluate<string[]>(LINKS))
        if (!paths.has(kindOf(link))) paths.set(kindOf(link), link);
    }
    expect(faults).toEqual([]);
    expect(paths.size).toBeGreaterThan(90);
  },
  scaled(600_000),
);

test("on a phone, a sandbox's buttons take two rows, and its tabs one", async () => {
  const page = await open(SANDBOX);
  await page.setViewportSize({ width: 390, height: 900 });
  const countRows = (selector: string) =>
    page.evaluate(
      `new Set([...document.querySelectorAll("${selector}")].map((e) => e.offsetTop)).size`,
    );
  expect(await page.locator("#sandbox-head .btn").count()).toBeGreaterThanOrEqual(7);
  expect([await countRows("#sandbox-head .btn"), await countRows(".tabs a")]).toEqual([2, 1]);
});

const LINE_LISTS = ["sandboxes", "templates", "snapshots", "volumes", "networks", "jobs"];

test.each(LINE_LISTS)("at 1280 px, each row of %s takes one line", async (list) => {
  const page = await open(`/ui/${list}`);
  await page.locator('main [hx-trigger="load"]').first().waitFor({ state: "detached" });
  // A running job has a bar below its text.
  const heights = await page.evaluate<number[]>(
    `[...document.querySelectorAll("tbody tr:not(:has(progress))")].map((e) => e.offsetHeight)`,
  );
  expect(heights.length).toBeGreaterThanOrEqual(20);
  expect(Math.max(...heights)).toBeLessThan(42);
});

test.each([...LINE_LISTS, "nodes", "tags", "secrets", "webhooks", "projects", "usage", "audit"])(
  "at 390 px, the rows of %s come before any field or button that filters or selects",
  async (list) => {
    const page = await open(`/ui/${list}`);
    await page.setViewportSize({ width: 390, height: 844 });
    const { y: top = NaN } = (await page.locator("tbody tr").first().boundingBox()) ?? {};
    expect(top).toBeLessThan(844 / 2.5);
    const above = await page.evaluate(
      `[...document.querySelectorAll(":is(.filter, #selection) :is(input, select, button)")]
        .filter((e) => e.checkVisibility() && e.getBoundingClientRect().top < ${top}).length`,
    );
    expect(above).toBe(0);
    await page.locator(".fold summary").click();
    expect(await page.locator(".filter input").first().isVisible()).toBe(true);
  },
);

test("on a phone, the actions for a ticked row come into view", async () => {
  const page = await open("/ui/sandboxes");
  await page.setViewportSize({ width: 390, height: 844 });
  await page.locator(".select").first().check();
  const button = await page.getByRole("button", { name: "Delete selected" }).boundingBox();
  expect((button?.y ?? NaN) + (button?.height ?? NaN)).toBeLessThanOrEqual(844);
});
