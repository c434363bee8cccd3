/** The page as a project's visitors see it, in a real browser and with real guests. */
import { readFile } from "node:fs/promises";
import { expect, test } from "vitest";
import { violations } from "../support/axe.ts";
import { waitFor } from "../support/daemon.ts";
import { followLink, pressButton } from "../support/page-forms.ts";
import { startByForm, useCustomerSite } from "./customer-site.ts";

const { signIn } = useCustomerSite();

/** A customer has an overview, starts a sandbox, and finds it by a search. */
async function startAndSearch(): Promise<void> {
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
}

/** Usage has a period, and its CSV has that period's rows. */
async function downloadUsage(): Promise<void> {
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
}

test("a customer's sandbox appears in the search and in the usage", async () => {
  await startAndSearch();
  await downloadUsage();
});
