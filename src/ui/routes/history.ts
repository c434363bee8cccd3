/** The graphs, which other pages load and renew. */
import type { Hono } from "hono";
import { HISTORY_RANGES, type History, type HistoryRange } from "../../domain/index.ts";
import { pageHead } from "../frame/bits.ts";
import { graphs } from "../fragments/graphs.ts";
import { html } from "../frame/html.ts";
import { type GraphSubject } from "../models/graphs.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";

async function readHistory(
  c: UiContext,
  subject: GraphSubject,
  range: HistoryRange,
): Promise<History> {
  const { sandbox, node, project } = subject;
  if (sandbox === undefined)
    return c.get("visitor").services.history.read({ range, node, project });
  return c
    .get("visitor")
    .call({ route: "GET /v1/sandboxes/{id}/history", params: { id: sandbox }, query: { range } });
}

export function registerHistory(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/graphs", async (c) => {
    const given = (name: string) => c.req.query(name)?.slice(0, 256) || undefined;
    const subject = {
      node: given("node"),
      project: given("project") ?? c.get("access").caller?.project,
      sandbox: given("sandbox"),
    };
    const range = HISTORY_RANGES.find((range) => range === given("range")) ?? "hour";
    const title = `Use of ${subject.sandbox ?? subject.project ?? subject.node ?? "the cluster"}`;
    const history = await readHistory(c, subject, range);
    return ui.show(c, {
      title,
      tone: "idle",
      section: "help",
      isStatic: true,
      extras: ["graphScript"],
      body: html`${pageHead({ title, lead: "As the hosts measure it." })}${graphs(subject, range, history)}`,
    });
  });
}
