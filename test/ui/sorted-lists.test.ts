/** Sorts each list of a site with 2,000 rows, by mouse, by keyboard and on a phone. */
import type { Page } from "playwright-core";
import { expect, test } from "vitest";
import { violations } from "../support/axe.ts";
import { followLink } from "../support/page-forms.ts";
import { idOf, nameOf, sent, useLargeSite } from "./large-site.ts";
import { live } from "./sample-site.ts";

const { ui, open } = useLargeSite();
const SANDBOX = `/ui/sandboxes/${idOf("sb", 0)}`;

const heading = (page: Page, name: string) =>
  page.locator("main thead th", { hasText: new RegExp(`^\\s*${name}\\s*$`) });

async function sortBy(page: Page, name: string, direction: string): Promise<void> {
  await heading(page, name).getByRole("link").click();
  await heading(page, name)
    .and(page.locator(`[aria-sort="${direction}"]`))
    .waitFor();
}

/** Returns the number in each name of a column, such as 7 for `n0007`. */
async function readNumbers(page: Page, column: string): Promise<number[]> {
  const position = (await page.locator("main thead th").allTextContents())
    .map((text) => text.trim())
    .indexOf(column);
  const cells = page.locator(`main tbody tr:not(.group) > :nth-child(${position + 1})`);
  return (await cells.allTextContents()).map((text) => Number(/\bn(\d{4})/.exec(text)?.[1]));
}

const countDown = (from: number, length: number) => Array.from({ length }, (_, at) => from - at);

test.each([
  ["/ui/sandboxes", "Sandbox"],
  ["/ui/templates", "Template"],
  ["/ui/templates", "Image"],
  ["/ui/jobs", "About"],
  ["/ui/snapshots", "Snapshot"],
  ["/ui/snapshots", "Of sandbox"],
  ["/ui/volumes", "Volume"],
  ["/ui/networks", "Network"],
  ["/ui/tags", "Tag"],
  ["/ui/secrets", "Secret"],
  [`/ui/secrets/${nameOf(1)}`, "Sandbox"],
  ["/ui/tokens", "Token"],
  ["/ui/webhooks", "Webhook"],
  ["/ui/projects", "Project"],
  ["/ui/usage", "Project"],
  [`${SANDBOX}/requests`, "Request"],
  [`${SANDBOX}/files?path=/srv/many`, "Name"],
])("%s sorts all its pages by %s", async (path, column) => {
  const page = await open(path);
  await sortBy(page, column, "ascending");
  expect((await readNumbers(page, column)).slice(0, 3)).toEqual([0, 1, 2]);
  await sortBy(page, column, "descending");
  const first = await readNumbers(page, column);
  await followLink(page, "Next page");
  await page.getByRole("link", { name: "First page" }).waitFor();
  const both = [...first, ...(await readNumbers(page, column))];
  expect(both).toEqual(countDown(1_999, 2 * first.length));
  // A new order begins at the first page.
  await sortBy(page, column, "ascending");
  expect((await readNumbers(page, column))[0]).toBe(0);
  expect(ui.problems).toEqual([]);
});

test("every order that a list offers gives its rows", async () => {
  const lists = ["sandboxes", "templates", "jobs", "snapshots", "volumes", "networks", "nodes"];
  for (const list of [...lists, "tags", "secrets", "tokens", "webhooks", "usage"]) {
    const read = async (query: string) => (await ui.site.app.request(`/ui/${list}${query}`)).text();
    const field = /<select name="sort"[^]*?<\/select>/.exec(await read(""))?.[0] ?? "";
    const orders = [...field.matchAll(/value="([^"]+)"/g)].map(([, order]) => order);
    expect(orders.length, list).toBeGreaterThan(3);
    for (const order of orders)
      expect(await read(`?sort=${order}`), `${list} ${order}`).toMatch(/aria-sort[^]*scope="row"/);
  }
});

test("the status puts failures first, however old they are", async () => {
  const page = await open("/ui/jobs");
  await sortBy(page, "Status", "ascending");
  const words = await page.locator("tbody .st").allInnerTexts();
  expect([words.length, ...new Set(words)]).toEqual([50, "Failed"]);
});

test("the keyboard sorts, and the focus, the filter and the ticked rows stay", async () => {
  const page = await open("/ui/sandboxes?status=PAUSED&text=n199");
  expect(await heading(page, "Started").getAttribute("aria-sort")).toBe("descending");
  const tick = page.getByLabel(`Select ${nameOf(1_993)}`);
  await tick.check();
  await heading(page, "Sandbox").getByRole("link").focus();
  for (const direction of ["ascending", "descending"]) {
    await page.keyboard.press("Enter");
    await page.locator(`[aria-sort="${direction}"]`, { hasText: "Sandbox" }).waitFor();
  }
  expect(new URL(page.url()).search).toBe("?status=PAUSED&text=n199&sort=-sandbox");
  expect(await page.locator("[aria-sort]").count()).toBe(1);
  expect(await page.locator(".select:checked").count()).toBe(1);
  expect(await tick.isChecked()).toBe(true);
  expect(await violations(page)).toEqual([]);

  await page.locator("#filter").fill("n198");
  await expect.poll(() => readNumbers(page, "Sandbox")).toEqual([1_988, 1_983]);
  expect(new URL(page.url()).searchParams.get("sort")).toBe("-sandbox");
});

test("a live update puts a new sandbox into its place in the order", async () => {
  const { service } = ui.site;
  const page = await open("/ui/sandboxes");
  await live(page);
  await sortBy(page, "Sandbox", "ascending");
  await sortBy(page, "Sandbox", "descending");
  await page.getByText("of 1 CPU").first().waitFor();
  const created_at = new Date().toISOString();
  service.sandboxes.push({ ...service.sandboxes[0]!, sandbox_id: "a", name: "n1997a", created_at });
  service.publish("sandbox", "a");
  await page.locator("#sandbox-a").waitFor();
  service.sandboxes.pop();
  expect((await readNumbers(page, "Sandbox")).slice(0, 5)).toEqual([1999, 1998, 1997, 1997, 1996]);
});

test("for a sorted page, the nodes send only that page's sandboxes", async () => {
  sent.sandboxes = 0;
  const text = await (await ui.site.app.request("/ui/sandboxes?sort=-sandbox")).text();
  expect(text).toContain("Showing 50 of 2,000");
  expect(sent.sandboxes).toBe(50);
});

test("a node's page sorts that node's sandboxes", async () => {
  const page = await open("/ui/nodes/node-a");
  await sortBy(page, "Sandbox", "ascending");
  await sortBy(page, "Sandbox", "descending");
  expect((await readNumbers(page, "Sandbox")).slice(0, 2)).toEqual([1_998, 1_996]);
});

test("on a phone, the order is chosen beside the filter", async () => {
  const page = await open("/ui/volumes");
  await page.setViewportSize({ width: 390, height: 844 });
  await page.getByText("Filter and sort").click();
  await page.getByLabel("Order").selectOption("Volume: Z to A");
  await expect.poll(() => readNumbers(page, "Volume")).toEqual(countDown(1_999, 50));
  expect(await violations(page)).toEqual([]);
});

test("an unknown order gives the list's own, and a token of another order is refused", async () => {
  const { app } = ui.site;
  expect((await app.request("/ui/templates?sort=constructor")).status).toBe(200);
  for (const list of ["templates", "jobs", "snapshots", "sandboxes"])
    expect((await app.request(`/ui/${list}?sort=status&next_token=1.a`)).status).toBe(400);
});
