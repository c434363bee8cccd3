/** Works in a real guest by the page of another node, whose requests pass through both nodes. */
import { describe, expect, test } from "vitest";
import type { Row } from "../support/daemon.ts";
import { followLink } from "../support/page-forms.ts";
import { expectWorkingTerminal, useSandboxSite } from "./sandbox-site.ts";

const { site, openPage } = useSandboxSite();

describe("a sandbox's page on another node", () => {
  test("has a terminal with colours, sizes and Ctrl-C, which says when its shell ends", async () => {
    await expectWorkingTerminal(site.browser, site.b);
  });
});

test("another node shows what a sandbox uses: in the list, in graphs, and for its node", async () => {
  const { b } = site;
  const page = await openPage();
  await page.goto(`${b.url}/ui/sandboxes`);
  await page
    .getByRole("row", { name: "one" })
    .getByText(/% of 1 CPU/)
    .waitFor();
  await followLink(page, "one");
  await followLink(page, "History");
  await page
    .locator("figure", { hasText: "Memory" })
    .getByText(/MiB of \d+ MiB/)
    .waitFor();
  const nodes = await b.items("/v1/history/latest");
  expect(nodes.map(({ sandboxes }) => Number(sandboxes) > 0)).toEqual([true, false]);
  const memory = async (query: string) =>
    ((await b.get(`/v1/history${query}`))["points"] as Row[]).at(-1)?.["memory_total_bytes"];
  expect(await memory("")).toBe(2 * Number(await memory("?node=a")));
  await page.close();
});
