/** Fills and sends the page's forms as a person does. */
import type { Page } from "playwright-core";

/** Opens the folded groups, and types each text into the input with that label. */
export async function fillForm(page: Page, texts: Readonly<Record<string, string>>): Promise<void> {
  await page.locator("form#action").waitFor();
  await page.evaluate("document.querySelectorAll('form details').forEach((e) => (e.open = true))");
  for (const [label, text] of Object.entries(texts)) {
    await page.getByLabel(label, { exact: true }).fill(text);
  }
}

export const pressButton = (page: Page, name: string): Promise<void> =>
  page.getByRole("button", { name, exact: true }).click();

export const followLink = (page: Page, name: string): Promise<void> =>
  page.getByRole("link", { name, exact: true }).click();

/** Opens a confirmation by its link, and confirms. */
export async function confirmAction(page: Page, link: string, button: string): Promise<void> {
  await followLink(page, link);
  await page.getByRole("dialog").getByRole("button", { name: button, exact: true }).click();
}
