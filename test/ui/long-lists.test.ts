/** Each list stays usable with 2,000 rows. */
import type { Page } from "playwright-core";
import { expect, test } from "vitest";
import { violations } from "../support/axe.ts";
import { followLink, pressButton } from "../support/page-forms.ts";
import { idOf, nameOf, useLargeSite } from "./large-site.ts";
import { live } from "./sample-site.ts";

const { ui, open } = useLargeSite();
const SANDBOX = `/ui/sandboxes/${idOf("sb", 0)}`;

const rows = (page: Page) => page.locator("main tbody tr:not(.group)");
const summary = (page: Page) => page.locator(".count").innerText();

async function search(page: Page, text: string, count: number): Promise<void> {
  await page.locator("#filter").fill(text);
  await page.keyboard.press("Enter");
  await page.waitForURL((url) => url.searchParams.get("text") === text);
  await expect.poll(() => rows(page).count()).toBe(count);
}

test.each([
  ["/ui/sandboxes", "50 of 2,000", "50; 1,900 more follow"],
  ["/ui/templates", "50 of 2,000", "50; 1,900 more follow"],
  ["/ui/jobs", "50 of 2,000", "50; 1,900 more follow"],
  ["/ui/snapshots", "20 of 2,000", "20; 1,960 more follow"],
  ["/ui/projects", "1–25 of 2,000", "26–50 of 2,000"],
  [`${SANDBOX}/files?path=/srv/many`, "1–100 of 2,000", "101–200 of 2,000"],
  ...[
    ...["tags", "volumes", "networks", "secrets", "tokens", "webhooks"].map(
      (name) => `/ui/${name}`,
    ),
    `/ui/secrets/${nameOf(1)}`,
    `${SANDBOX}/requests`,
  ].map((path) => [path, "1–50 of 2,000", "51–100 of 2,000"]),
])("%s has pages, a count and a search", async (path, first, second) => {
  const page = await open(path);
  expect(await summary(page)).toBe(`Showing ${first}`);
  const shown = await rows(page).locator("th").allInnerTexts();
  await followLink(page, "Next page");
  await page.getByText(`Showing ${second}`).waitFor();
  const next = await rows(page).locator("th").allInnerTexts();
  expect(new Set([...shown, ...next]).size).toBe(2 * shown.length);
  // A search begins again at the first page.
  await search(page, "N1999", 1);
  await search(page, "no-such-row", 0);
  await page.getByText("Nothing matches").waitFor();
  expect(ui.problems).toEqual([]);
});

test.each([
  ["/ui/audit?actor=token", "50; more follow"],
  ["/ui/usage?period=day", "1–50 of 2,000"],
  [`/ui/networks/${nameOf(1)}`, "1–50 of 250"],
])("%s keeps its filter on the next page", async (path, first) => {
  const page = await open(path);
  expect(await summary(page)).toBe(`Showing ${first}`);
  await followLink(page, "Next page");
  await page.getByRole("link", { name: "First page" }).waitFor();
  expect(page.url()).toContain(path);
  expect(await rows(page).count()).toBe(50);
});

test.each([
  ["9999", "1,951–2,000"],
  ["-1", "1–50"],
  ["x", "1–50"],
])("the page number %s leads to rows that exist", async (number, range) => {
  const response = await ui.site.app.request(`/ui/volumes?page=${number}`);
  expect(await response.text()).toContain(`Showing ${range} of 2,000`);
});

test("the overview shows the first sandboxes, problems and jobs, and counts the others", async () => {
  const page = await open("/ui/");
  await page.locator("#newest-sandboxes").getByText("Showing 6 of 2,000").waitFor();
  await page.locator("#attention").getByText("and 1,990 more").waitFor();
  await page.locator("#active-jobs").getByText("and 1,992 more").waitFor();
  await page.locator("#newest-sandboxes").getByText("of 1 CPU").first().waitFor();
  expect(await violations(page)).toEqual([]);
});

test("a part of a node's name finds no sandboxes, and the whole name finds that node's", async () => {
  const page = await open("/ui/sandboxes");
  await page.getByRole("searchbox", { name: "Node" }).fill("node-");
  await page.getByText("Nothing matches").waitFor();
  await page.getByRole("searchbox", { name: "Node" }).fill("node-a");
  await page.getByText("Showing 50 of 1,000").waitFor();
});

test("a form suggests a part of the templates and networks", async () => {
  const page = await open("/ui/run");
  for (const id of ["#l-template_id", "#l-networks"])
    expect(await page.locator(`${id} option`).count()).toBe(200);
});

test("denied requests are counted, and shown alone", async () => {
  const page = await open(`${SANDBOX}/requests`);
  await page.getByLabel("Result").selectOption("Denied (200)");
  await page.getByText("Showing 1–50 of 200", { exact: true }).waitFor();
  await followLink(page, "Last page");
  await page.getByText("Showing 151–200 of 200").waitFor();
  expect(await page.locator("tr.denied").count()).toBe(50);
  expect(await violations(page)).toEqual([]);
});

test("a compose project that two pages share leads to all its containers", async () => {
  const page = await open(
    `/ui/sandboxes?next_token=${Date.parse(ui.site.service.sandboxes[4]!.created_at)}.${idOf("sb", 4)}`,
  );
  const group = page.locator("tr.group").first();
  expect(await group.innerText()).toMatch(/shop-0-\S+\s+1 container on this page/);
  await group.getByRole("link").click();
  await page.getByText("3 containers", { exact: true }).waitFor();
  expect(await rows(page).count()).toBe(3);
});

test("a refresh keeps the filter, the selection and the row in view", async () => {
  const { service } = ui.site;
  const page = await open("/ui/sandboxes");
  await live(page);
  await search(page, "n01", 50);
  const row = page.locator(`#sandbox-${idOf("sb", 130)}`);
  await row.getByRole("checkbox").check();
  const top = async () => (await row.boundingBox())?.y ?? NaN;
  const before = await top();
  expect(await page.evaluate("scrollY")).toBeGreaterThan(500);
  for (const [name, announce] of [
    ["n01-changed", () => service.publish("sandbox", "n01-changed")],
    ["n01-reconnected", () => ui.site.cutConnections()],
  ] as const) {
    service.sandboxes.push({
      ...service.sandboxes[0]!,
      sandbox_id: name,
      name,
      created_at: new Date().toISOString(),
    });
    announce();
    await page.locator(`#sandbox-${name}`).waitFor();
    expect(await page.locator(`#sandbox-${idOf("sb", 0)}`).count()).toBe(0);
    expect(await page.locator("#filter").inputValue()).toBe("n01");
    expect(await row.getByRole("checkbox").isChecked()).toBe(true);
    expect(Math.abs((await top()) - before)).toBeLessThan(2);
  }
  service.sandboxes.splice(-2);
});

test("updates follow a search, and do not bring back the rows from before it", async () => {
  const { service } = ui.site;
  const page = await open("/ui/sandboxes");
  await live(page);
  await page.locator("#filter").fill("only-me");
  await page.getByText("Nothing matches").waitFor();
  await page.evaluate(`window.counts = [];
    document.addEventListener("page:updated", () => counts.push(document.querySelectorAll("tbody tr").length))`);
  service.sandboxes.push({ ...service.sandboxes[0]!, sandbox_id: "sb-new", name: "only-me" });
  service.publish("sandbox", "sb-new");
  await page.locator("#sandbox-sb-new").waitFor();
  expect(Math.max(...(await page.evaluate<number[]>("counts")))).toBe(1);
  service.sandboxes.pop();
});

test("after a deletion, the list has the same search and page", async () => {
  const page = await open("/ui/volumes?text=n1&page=3");
  const first = rows(page).first();
  await first.getByRole("link", { name: "Delete" }).click();
  await pressButton(page, "Delete volume");
  await page.getByText("The volume was deleted.").waitFor();
  expect(page.url()).toContain("/ui/volumes?text=n1&page=3");
  await first.getByRole("checkbox").check();
  await pressButton(page, "Delete selected");
  await pressButton(page, "Delete 1 selected row");
  await page.getByText("Done for all that were selected.").waitFor();
  expect(page.url()).toContain("/ui/volumes?text=n1&page=3");
});
