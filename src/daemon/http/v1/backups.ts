/** Routes that write a backup and restore one. */
import { z } from "@hono/zod-openapi";
import { AppError, BACKUP_FILES, BACKUP_VERSIONS, type Backups } from "../../../domain/index.ts";
import { API_HEADERS, json } from "../kit/response.ts";
import { BUNDLE_TYPE, archiveHeaders, bodyStream } from "../kit/bundle-files.ts";
import type { RouteDeps } from "../kit/ports.ts";
import { flag, route, type Route } from "../kit/route.ts";
import { RestoreProgressView, RestoredView } from "./schemas.ts";
import { streamBody } from "../kit/upload.ts";
import { callContext } from "./templates.ts";

const tag = "backups";

function requireBackups({ backups }: RouteDeps): Backups {
  if (backups !== undefined) return backups;
  throw new AppError("driver_unsupported", "this node has no backups");
}

/** A header, because 0.4.0 refuses an unknown parameter. */
const FORMAT_HEADER = "X-Backup-Format";

/** The `backup` command of 0.4.0 sends no header, and refuses a format that it cannot verify. */
function parseMaxVersion(header = String(BACKUP_VERSIONS.withVolumes)): number {
  if (/^\d+$/.test(header) && Number(header) >= BACKUP_VERSIONS.withVolumes) return Number(header);
  const rule = `must be a whole number of at least ${BACKUP_VERSIONS.withVolumes}`;
  throw new AppError("invalid_request", `the header ${FORMAT_HEADER} ${rule}`);
}

// A POST, so that it needs a token wherever changes do, and has a row in the audit trail.
const write = route(
  {
    method: "post",
    path: "/v1/backup",
    role: "admin",
    target: "local",
    ownership: "none",
    replayable: false,
    summary: "Download the cluster's records and this node's settings as one file",
    tag,
    query: z.strictObject({
      files: z
        .enum(BACKUP_FILES)
        .optional()
        .describe(
          "which files to include; irreplaceable: the files that cannot be rebuilt from a " +
            "registry's image",
        ),
      volumes: flag.optional().describe("include the volumes of all nodes, with their snapshots"),
    }),
    headers: {
      [FORMAT_HEADER]:
        "the newest format that the caller can read: 3 stores each chunk once; 2, the " +
        "default, stores each image whole",
    },
    responses: { 200: { description: "the backup", contentType: BUNDLE_TYPE } },
  },
  (deps, c, { query }) => {
    const context = { ...callContext(c), signal: c.req.raw.signal };
    const maxVersion = parseMaxVersion(c.req.header(FORMAT_HEADER));
    const wanted = { files: query.files ?? "none", volumes: query.volumes === true, maxVersion };
    const body = bodyStream(requireBackups(deps).write(wanted, context), (err) => {
      deps.log.error("a backup was aborted", { request_id: context.requestId, err });
      c.env?.outgoing?.destroy();
    });
    const headers = { ...API_HEADERS, ...archiveHeaders("templatecenter.backup") };
    return new Response(body, { headers });
  },
);

const restore = route(
  {
    method: "post",
    path: "/v1/restore",
    role: "admin",
    target: "local",
    ownership: "none",
    summary: "Restore a backup. Nothing changes until the whole backup has been verified",
    tag,
    query: z.strictObject({
      merge: flag
        .optional()
        .describe("adds what is missing to a cluster that already has templates"),
    }),
    upload: { type: BUNDLE_TYPE },
    responses: {
      202: {
        description: "records and files are restored, and the replicas are being made",
        schema: RestoredView,
        headers: { Location: "/v1/restore, which reports the progress" },
      },
    },
  },
  async (deps, c, { query }) => {
    const done = await requireBackups(deps).restore(streamBody(c), { merge: query.merge === true });
    return json(done, 202, { location: "/v1/restore" });
  },
);

const progress = route(
  {
    method: "get",
    path: "/v1/restore",
    role: "admin",
    target: "local",
    ownership: "none",
    summary: "Show how far this node's last restore has come",
    tag,
    responses: { 200: { description: "the progress", schema: RestoreProgressView } },
  },
  async (deps) => json(await requireBackups(deps).progress()),
);

export const backupRoutes: readonly Route[] = [write, restore, progress];
