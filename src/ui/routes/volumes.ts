/** Pages about volumes. */
import type { Hono } from "hono";
import { volumeKey } from "../../domain/index.ts";
import { VOLUME } from "../actions/volumes.ts";
import { commandLines } from "../models/command-lines.ts";
import { createNames } from "../models/lookups.ts";
import { takeListPage } from "../models/paging.ts";
import { markDuplicates, volumeReference } from "../models/volumes.ts";
import { volumePage } from "../pages/volume.ts";
import { VOLUME_COLUMNS, volumesPage } from "../pages/volumes.ts";
import { pagePath } from "./addresses.ts";
import type { Ui, UiEnv } from "./context.ts";

export function registerVolumes(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/volumes", async (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const { items, unanswered } = await services.volumes.list();
    const list = takeListPage(
      markDuplicates(items),
      pagePath(c),
      (volume) => [volumeKey(volume), volume.node_id],
      { columns: VOLUME_COLUMNS },
    );
    return ui.show(c, {
      title: "Volumes",
      tone: "idle",
      section: "volumes",
      jsonUrl: "/v1/volumes",
      command: commandLines.of("volume", "list"),
      body: volumesPage(list, unanswered, createNames(services), visitor),
    });
  });
  app.get("/volumes/:name", async (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const volume = await VOLUME.find(visitor, c.req.param("name"), {});
    return ui.show(c, {
      title: `Volume ${volume.name}`,
      tone: "idle",
      section: "volumes",
      jsonUrl: `/v1/volumes/${encodeURIComponent(volumeReference(volume))}`,
      command: commandLines.of("volume", "info", volumeReference(volume)),
      body: volumePage(volume, createNames(services), visitor),
    });
  });
}
