/** Routes with which E2B's clients build templates. */
import { z } from "zod";
import {
  toGuestSpec,
  type JobInfo,
  type JobLogLine,
  type Services,
} from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import type { AppContext } from "../kit/ports.ts";
import { param } from "../kit/route.ts";
import { callContext } from "../v1/templates.ts";
import { requireUploads } from "../v1/uploads.ts";
import { streamBody } from "../kit/upload.ts";
import { readE2bBody } from "./body.ts";
import { toBuildRequest, startBuildSchema, toUploadName } from "./build-request.ts";
import { createFromCube, isCubeCreate } from "./cube-create.ts";
import { cubeBuild, cubeBuildStatus, redoOfBuild } from "./cube-routes.ts";
import { readCount } from "./query.ts";
import type { E2bRoute } from "./route.ts";
import { DEFAULT_TAG, findTemplate, toOwnName, parseName } from "./templates.ts";

const MEBIBYTES = "Mi";
/** Entries of a build's log in one response. */
const MAX_ENTRIES = 100;

const reserveSchema = z.object({
  name: z.string().max(256).optional(),
  /** The name in older versions of the route. */
  alias: z.string().max(256).optional(),
  tags: z.array(z.string().max(128)).max(32).optional(),
  cpuCount: z.number().int().min(1).max(1_024).optional(),
  memoryMB: z.number().int().min(1).optional(),
  minFreeDiskMb: z.number().int().min(1).optional(),
  teamID: z.string().optional(),
});

const isKnown = (services: Services, name: string): boolean => {
  try {
    services.templates.get(name);
    return true;
  } catch {
    return false;
  }
};

const reserve: E2bRoute = {
  method: "post",
  path: "/templates",
  role: "write",
  target: "local",
  ownership: "none",
  async handle(deps, c) {
    if (await isCubeCreate(c)) return createFromCube(deps, c);
    const { services } = deps;
    const body = await readE2bBody(c, reserveSchema);
    const given = body.name ?? body.alias ?? "";
    const { name, tag } = parseName(given);
    const isTagged = given.split("/").at(-1)?.includes(":") === true;
    const tags = [...new Set([...(isTagged ? [tag] : []), ...(body.tags ?? [])])];
    const all = tags.length === 0 ? [DEFAULT_TAG] : tags;
    const own = toOwnName(name, DEFAULT_TAG);
    // Something has to be found by the bare name.
    const isNamed = own !== "" && (all.includes(DEFAULT_TAG) || !isKnown(services, own));
    const others = all.filter((one) => one !== DEFAULT_TAG).map((one) => toOwnName(name, one));
    const { cpuCount, memoryMB, minFreeDiskMb } = body;
    const job = await services.templates.reserveBuild(callContext(c), {
      ...(isNamed ? { display_name: own } : {}),
      ...(others.length === 0 ? {} : { tags: others }),
      ...(cpuCount === undefined ? {} : { cpu: String(cpuCount) }),
      ...(memoryMB === undefined ? {} : { memory: `${memoryMB}${MEBIBYTES}` }),
      ...(minFreeDiskMb === undefined
        ? {}
        : { writable_layer_size: `${minFreeDiskMb}${MEBIBYTES}` }),
    });
    const ids = { templateID: job.template_id, buildID: job.job_id, public: false };
    const names = name === "" ? [] : [name];
    return json({ ...ids, names, tags: all, aliases: names }, 202);
  },
};

/** The address by which the client has reached this node. */
function requestOrigin(c: AppContext): string {
  const { incoming } = c.env ?? {};
  const isSecure = incoming !== undefined && "encrypted" in incoming.socket;
  const scheme = c.req.header("x-forwarded-proto")?.split(",")[0]?.trim();
  const host = c.req.header("host") ?? new URL(c.req.url).host;
  return `${scheme ?? (isSecure ? "https" : "http")}://${host}`;
}

const files: E2bRoute = {
  method: "get",
  path: "/templates/{id}/files/{hash}",
  role: "write",
  target: "local",
  ownership: "none",
  async handle(deps, c) {
    const upload = toUploadName(param(c, "hash"));
    const present = await requireUploads(deps).has(upload);
    const node = encodeURIComponent(deps.services.nodeId);
    const url = `${requestOrigin(c)}/e2b/uploads/${node}?permit=${deps.permits.give(upload)}`;
    return json({ present, url }, 201);
  },
};

/** The address is the permission. Other nodes forward the request to the node that issued it. */
const upload: E2bRoute = {
  method: "put",
  path: "/uploads/{node}",
  role: "open",
  target: "node",
  ownership: "none",
  upload: { type: "application/x-tar" },
  async handle(deps, c) {
    const name = deps.permits.take(c.req.query("permit") ?? "");
    await requireUploads(deps).receive(name, streamBody(c), { isNamed: true });
    return json({});
  },
};

const start: E2bRoute = {
  method: "post",
  path: "/templates/{id}/builds/{build}",
  role: "write",
  target: "local",
  ownership: "none",
  async handle(deps, c) {
    const again = await redoOfBuild(deps, c);
    if (again !== undefined) return again;
    const { services } = deps;
    const body = await readE2bBody(c, startBuildSchema);
    const request = toBuildRequest(body, inheritedRunAs(services, body.fromTemplate));
    await services.templates.build(request, callContext(c), param(c, "build"));
    return json({}, 202);
  },
};

function inheritedRunAs(services: Services, template: string | undefined) {
  if (template === undefined) return undefined;
  const { template_id } = findTemplate(services, template);
  const { user = "root", workingDir } = toGuestSpec(services.templates.storedRequest(template_id));
  return { user, folder: workingDir === "/" ? undefined : workingDir };
}

const STATUS: Readonly<Record<string, string>> = {
  PENDING: "waiting",
  RUNNING: "building",
  READY: "ready",
  FAILED: "error",
};

const BASE_PHASES = new Set(["PULLING", "UNPACKING"]);

/** Clients show the line of the user's program that belongs to the step. */
function failureReason({ error_message: message, phase }: JobInfo) {
  const [prefix = "", step] = /^(?:base|step (\d+)): /.exec(message) ?? [];
  const failedStep = step ?? (prefix !== "" || BASE_PHASES.has(phase) ? "base" : "finalize");
  return { step: failedStep, message: message.slice(prefix.length), logEntries: [] };
}

const toLogEntry = ({ at, level, message }: JobLogLine) => ({ timestamp: at, level, message });

const status: E2bRoute = {
  method: "get",
  path: "/templates/{id}/builds/{build}/status",
  role: "read",
  target: "local",
  ownership: "none",
  async handle({ services, buildLogs }, c) {
    const job = services.jobs.get(param(c, "build"));
    const limit = Math.min(readCount(c, "limit") ?? MAX_ENTRIES, MAX_ENTRIES);
    const offset = readCount(c, "logsOffset") ?? 0;
    const lines = await buildLogs.read(services, job.job_id, { offset, limit });
    const logEntries = lines.map(toLogEntry);
    // E2B's clients ask for the log with the status, and know the status `waiting`.
    const isE2b = c.req.query("logsOffset") !== undefined;
    const view = isE2b ? STATUS[job.status] : cubeBuildStatus(job);
    return json({
      templateID: job.template_id,
      buildID: job.job_id,
      status: view,
      ...cubeBuild(job),
      logs: logEntries.map(({ message }) => message),
      logEntries,
      ...(job.status === "FAILED" ? { reason: failureReason(job) } : {}),
    });
  },
};

const tagsSchema = z.array(z.string().min(1).max(128)).min(1).max(32);

const assign: E2bRoute = {
  method: "post",
  path: "/templates/tags",
  role: "write",
  target: "local",
  ownership: "none",
  async handle({ services }, c) {
    const { target, tags } = await readE2bBody(
      c,
      z.object({ target: z.string(), tags: tagsSchema }),
    );
    const template = findTemplate(services, target);
    const { name } = parseName(target);
    const base = name === template.template_id ? template.display_name || name : name;
    for (const tag of tags) {
      const request = { template_id: template.template_id };
      await services.tags.promote(toOwnName(base, tag), request, callContext(c));
    }
    return json({ buildID: template.job_id, tags }, 201);
  },
};

const unassign: E2bRoute = {
  method: "delete",
  path: "/templates/tags",
  role: "write",
  target: "local",
  ownership: "none",
  async handle({ services }, c) {
    const { name, tags } = await readE2bBody(c, z.object({ name: z.string(), tags: tagsSchema }));
    for (const tag of tags) {
      await services.tags.delete(toOwnName(parseName(name).name, tag), callContext(c));
    }
    return new Response(null, { status: 204 });
  },
};

const listTags: E2bRoute = {
  method: "get",
  path: "/templates/{id}/tags",
  role: "read",
  target: "local",
  ownership: "none",
  handle({ services }, c) {
    const template = findTemplate(services, param(c));
    const { name } = parseName(param(c));
    const base = toOwnName(
      name === template.template_id ? template.display_name : name,
      DEFAULT_TAG,
    );
    const found = [];
    let next: string | undefined;
    do {
      const page = services.tags.list(next === undefined ? {} : { next_token: next });
      for (const tag of page.items) {
        const isOwn = tag.name === base || tag.name.startsWith(`${base}-`);
        if (!isOwn || base === "" || !isKnown(services, tag.template_id)) continue;
        const { job_id: buildID } = services.templates.get(tag.template_id);
        const view = tag.name === base ? DEFAULT_TAG : tag.name.slice(base.length + 1);
        found.push({ tag: view, buildID, createdAt: tag.updated_at });
      }
      next = page.next_token;
    } while (next !== undefined);
    return json(found);
  },
};

export const buildRoutes: readonly E2bRoute[] = [
  ...[reserve, files, upload, start, status, assign, unassign, listTags],
];
