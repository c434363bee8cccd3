/** Routes that write a backup and restore one. */
import { z } from "@hono/zod-openapi";
import {
  ACCEPT_MISSING_HEADER,
  AppError,
  BACKUP_FILES,
  BACKUP_VERSIONS,
  type Backups,
} from "../../../domain/index.ts";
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

const FORMAT_HEADER = "X-Backup-Format";

function parseMaxVersion(header = String(BACKUP_VERSIONS.withSandboxes)): number {
  if (/^\d+$/.test(header) && Number(header) >= BACKUP_VERSIONS.withVolumes) return Number(header);
  const rule = `must be a whole number of at least ${BACKUP_VERSIONS.withVolumes}`;
  throw new AppError("invalid_request", `the header ${FORMAT_HEADER} ${rule}`);
}

function parseAccepted(header: string | undefined) {
  if (header === undefined || header === "secret-keys" || header === "all") return header;
  throw new AppError(
    "invalid_request",
    `the header ${ACCEPT_MISSING_HEADER} must be secret-keys or all`,
  );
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
    summary:
      "Download everything irreplaceable of the cluster, and this node's settings, as one file",
    tag,
    query: z.strictObject({
      files: z
        .enum(BACKUP_FILES)
        .optional()
        .describe(
          "which files of templates and snapshots to include; irreplaceable, the default: those " +
            "that no registry can bring back",
        ),
      volumes: flag
        .optional()
        .describe(
          "include the volumes of all nodes, with their snapshots; default: true, unless files is none",
        ),
      sandboxes: flag
        .optional()
        .describe(
          "include the sandboxes of all nodes that do not delete themselves; default: true, unless files is none or the format is below 4",
        ),
    }),
    headers: {
      [FORMAT_HEADER]:
        "the newest format that the caller can read: 4, the default, can have sandboxes; 3 " +
        "stores each chunk once; 2 stores each image whole",
      [ACCEPT_MISSING_HEADER]:
        "what the backup may lack: secret-keys, which is the default if the request names its " +
        "files, or all. Any other gap fails the request or breaks the response off",
    },
    responses: { 200: { description: "the backup", contentType: BUNDLE_TYPE } },
  },
  async (deps, c, { query }) => {
    const context = { ...callContext(c), signal: c.req.raw.signal };
    const maxVersion = parseMaxVersion(c.req.header(FORMAT_HEADER));
    const fitsSandboxes = maxVersion >= BACKUP_VERSIONS.withSandboxes;
    const { files = "irreplaceable", volumes = files !== "none" } = query;
    const { sandboxes = files !== "none" && fitsSandboxes } = query;
    if (sandboxes && !fitsSandboxes)
      throw new AppError("invalid_request", `a backup of format ${maxVersion} has no sandboxes`);
    const acceptsMissing =
      parseAccepted(c.req.header(ACCEPT_MISSING_HEADER)) ??
      (query.files === undefined ? "nothing" : "secret-keys");
    const wanted = { files, volumes, sandboxes, maxVersion, acceptsMissing } as const;
    const body = bodyStream(await requireBackups(deps).write(wanted, context), (err) => {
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
