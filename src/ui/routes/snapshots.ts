/** Pages about snapshots of running sandboxes. */
import type { Hono } from "hono";
import { describeStatus } from "../../domain/index.ts";
import type { Services } from "../../domain/index.ts";
import { commandLines } from "../models/command-lines.ts";
import { pagePath } from "./addresses.ts";
import type { Ui, UiEnv } from "./context.ts";
import {
  listSnapshotColumns,
  snapshotPage,
  snapshotsPage,
  snapshotTitle,
} from "../pages/snapshots.ts";
import { findLineage, readSnapshotQuery } from "../models/snapshots.ts";
import { status } from "../frame/status.ts";
import { MAX_COUNTED } from "../models/paging.ts";
import { createNames } from "../models/lookups.ts";
import { withParameters } from "../models/parameters.ts";
import { readSorting } from "../models/sorting.ts";

/** Returns the text itself unless it is the name of exactly one of the visitor's sandboxes. */
function toSandboxId({ sandboxes }: Services, idOrName: string | undefined): string | undefined {
  if (idOrName === undefined) return undefined;
  const [named, other] = sandboxes.listSummaries({ name: idOrName });
  return named === undefined || other !== undefined ? idOrName : named.sandbox_id;
}

export function registerSnapshots(app: Hono<UiEnv>, ui: Ui): void {
  app.get("/snapshots", (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const path = pagePath(c);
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
    return ui.show(c, {
      title: "Snapshots",
      tone: "idle",
      section: "snapshots",
      jsonUrl,
      command: commandLines.snapshots(),
      body: snapshotsPage({
        page: services.snapshots.list(filter),
        query,
        sorting,
        path,
        names,
        visitor: visitor,
      }),
    });
  });
  app.get("/snapshots/:id", (c) => {
    const visitor = c.get("visitor");
    const { services } = visitor;
    const snapshot = services.snapshots.get(c.req.param("id"));
    const id = snapshot.snapshot_id;
    const jsonUrl = `/v1/snapshots/${id}`;
    return ui.show(c, {
      title: snapshotTitle(snapshot),
      tone: status(describeStatus(snapshot)).tone,
      section: "snapshots",
      jsonUrl,
      command: commandLines.snapshot(id),
      body: snapshotPage({
        snapshot,
        lineage: findLineage(services, id),
        names: createNames(services),
        visitor: visitor,
      }),
    });
  });
}
