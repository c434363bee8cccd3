/** Pages about tags. */
import type { Hono } from "hono";
import { TAG_COLUMNS } from "../fragments/tag-parts.ts";
import { commandLines } from "../models/command-lines.ts";
import { allTags } from "../models/lookups.ts";
import { takeListPage } from "../models/paging.ts";
import { tagPage, tagsPage } from "../pages/tags.ts";
import { pagePath } from "./addresses.ts";
import type { Ui, UiEnv } from "./context.ts";

export function registerTags(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/tags", (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const list = takeListPage(
      allTags(services),
      pagePath(c),
      (tag) => [tag.name, tag.template_id],
      { columns: TAG_COLUMNS },
    );
    return ui.show(c, {
      title: "Tags",
      tone: "idle",
      section: "templates",
      jsonUrl: "/v1/tags",
      command: commandLines.of("tag", "list"),
      body: tagsPage(list, visitor),
    });
  });
  app.get("/tags/:name", (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const tag = services.tags.get(c.req.param("name"));
    return ui.show(c, {
      title: `Tag ${tag.name}`,
      tone: "idle",
      section: "templates",
      jsonUrl: `/v1/tags/${encodeURIComponent(tag.name)}`,
      command: commandLines.of("tag", "info", tag.name),
      body: tagPage(tag, visitor),
    });
  });
}
