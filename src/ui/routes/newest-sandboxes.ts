/** The overview's list of the newest sandboxes, which also loads itself again. */
import type { Hono } from "hono";
import { pageHead } from "../fragments/bits.ts";
import { NEWEST_PATH, newestSandboxes } from "../fragments/sandbox-list.ts";
import { html, type Html } from "../frame/html.ts";
import { MAX_COUNTED } from "../models/paging.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { isMeasurable, readRowContext } from "./sandboxes.ts";

const MAX_SANDBOXES = 6;

/** @param measures false for the first rendering, which must not wait for guests */
export async function renderNewestSandboxes(ui: Ui, c: UiContext, measures = false): Promise<Html> {
  const page = await ui.services.sandboxes.list({
    cluster: true,
    limit: MAX_SANDBOXES,
    count_up_to: MAX_COUNTED,
  });
  const rows = await readRowContext(ui, c, measures ? page.items : []);
  return newestSandboxes(page, rows, !measures && page.items.some(isMeasurable));
}

export function registerNewestSandboxes(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/newest-sandboxes", async (c) =>
    ui.show(c, {
      title: "Sandboxes",
      tone: "idle",
      section: "sandboxes",
      path: NEWEST_PATH,
      body: html`${pageHead({ title: "Sandboxes", lead: "Of all nodes." })}${await renderNewestSandboxes(ui, c, true)}`,
    }),
  );
}
