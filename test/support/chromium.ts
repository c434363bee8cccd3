import type { LaunchOptions, Page } from "playwright-core";
import { findChromium } from "../../scripts/lib/tools.mjs";
import { scaled } from "./time-scale.ts";

/** The host's Chromium with its own background requests to the network turned off. */
export const CHROMIUM: LaunchOptions = {
  executablePath: findChromium(),
  headless: true,
  args: [
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
  ],
};

/**
 * Collects console and script errors, policy violations among them. Also raises the page's timeout:
 * on a busy machine, an element may appear only after a slow build.
 */
export function watchPage(page: Page): string[] {
  page.setDefaultTimeout(scaled(150_000));
  const problems: string[] = [];
  page.on("console", (message) => {
    if (message.type() === "error" || message.type() === "warning") problems.push(message.text());
  });
  page.on("pageerror", (error) => problems.push(String(error)));
  return problems;
}
