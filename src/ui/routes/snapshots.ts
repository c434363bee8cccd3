/** Pages about snapshots of running sandboxes. */
import type { Hono } from "hono";
import { describeStatus, isAppError } from "../../domain/index.ts";
import type { LineageEntry, Services } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import {
  listSnapshotColumns,
  snapshotPage,
  snapshotsPage,
  snapshotTitle,
} from "../pages/snapshots.ts";
import { readSnapshotQuery } from "../models/snapshots.ts";
import { status } from "../frame/status.ts";
import { MAX_COUNTED } from "../models/paging.ts";
import { createNames } from "../live/names.ts";
import { withParameters } from "../models/parameters.ts";
import { readSorting } from "../models/sorting.ts";

interface PageTools {
  /** Redirects clients that accept JSON but no HTML to the API. */
  redirectToJson(c: UiContext, url: string): Response | undefined;
  pagePath(c: UiContext): string;
  streamUrl(topic: string): string;
}

/** Returns the ancestry. Empty if nothing is recorded. */
export function findLineage(services: Services, id: string): readonly LineageEntry[] {
  try {
    return services.snapshots.lineage(id);
  } catch (error) {
    if (isAppError(error)) return [];
    throw error;
  }
}

/** Returns the text itself unless it is the name of exactly one of the visitor's sandboxes. */
function toSandboxId({ sandboxes }: Services, idOrName: string | undefined): string | undefined {
  if (idOrName === undefined) return undefined;
  const [named, other] = sandboxes.listSummaries({ name: idOrName });
  return named === undefined || other !== undefined ? idOrName : named.sandbox_id;
}

export function registerSnapshots(app: Hono<UiEnv>, ui: Ui, tools: PageTools): void {
  const { services, clock } = ui;
  app.get("/snapshots", (c) => {
    const path = tools.pagePath(c);
    const query = readSnapshotQuery((name) => c.req.query(name));
    const names = createNames(services);
    const sorting = readSorting(path, listSnapshotColumns(names));
    const { order } = sorting;
    const sandbox_id = toSandboxId(services, query.filter.sandbox_id);
    // The API has neither a search by a part of the name nor other orders.
    const jsonUrl = withParameters(path, {
      text: undefined,
      sort: undefined,
      sandbox_id,
      ...(order && { next_token: undefined }),
    }).replace("/ui/", "/v1/");
    const filter = { ...query.filter, sandbox_id, order, count_up_to: MAX_COUNTED };
    return (
      tools.redirectToJson(c, jsonUrl) ??
      ui.show(c, {
        title: "Snapshots",
        tone: "idle",
        section: "snapshots",
        path,
        jsonUrl,
        command: commandLines.snapshots(),
        streamUrl: tools.streamUrl("snapshots"),
        body: snapshotsPage({
          page: services.snapshots.list(filter),
          query,
          sorting,
          path,
          names,
          now: clock.now(),
        }),
      })
    );
  });
  app.get("/snapshots/:id", (c) => {
    const snapshot = services.snapshots.get(c.req.param("id"));
    const id = snapshot.snapshot_id;
    const jsonUrl = `/v1/snapshots/${id}`;
    return (
      tools.redirectToJson(c, jsonUrl) ??
      ui.show(c, {
        title: snapshotTitle(snapshot),
        tone: status(describeStatus(snapshot)).tone,
        section: "snapshots",
        path: `/ui/snapshots/${id}`,
        jsonUrl,
        command: commandLines.snapshot(id),
        streamUrl: tools.streamUrl(`snapshot:${id}`),
        body: snapshotPage({
          snapshot,
          lineage: findLineage(services, id),
          names: createNames(services),
          now: clock.now(),
        }),
      })
    );
  });
}
