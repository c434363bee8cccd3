/** Routes with which E2B's clients build templates. */
import { z } from "zod";
import {
  LIMITS,
  nameSchema,
  qualifiedName,
  splitName,
  toGuestSpec,
  type JobInfo,
  type JobLogLine,
  type Services,
} from "../../../domain/index.ts";
import { projectUploadName } from "../../control/builds/uploads.ts";
import { json } from "../kit/response.ts";
import type { AppContext } from "../kit/ports.ts";
import { param } from "../kit/route.ts";
import { callContext } from "../v1/templates.ts";
import { receiveUpload, requireUploads } from "../v1/uploads.ts";
import { readE2bBody } from "./body.ts";
import {
  toBuildRequest,
  startBuildSchema,
  toUploadName,
  withoutLoginShell,
} from "./build-request.ts";
import { createFromCube, isCubeCreate } from "./cube-create.ts";
import { cubeBuild, toBuildStatus, redoOfBuild } from "./cube-routes.ts";
import { readCount } from "./query.ts";
import type { E2bRoute } from "./route.ts";
import {
  DEFAULT_TAG,
  NAME_LABEL,
  assertNotAnId,
  findExisting,
  parseName,
  toBareTagName,
  toTagName,
  toValidTagName,
} from "./names.ts";
import { sizeSchema } from "./sizes.ts";
import { parseTag } from "./tag-routes.ts";
import { findTemplate } from "./templates.ts";
import { assertNotSuspended } from "../kit/callers.ts";

const MEBIBYTES = "Mi";
/** Entries of a build's log in one response. */
const MAX_ENTRIES = 100;

const reserveSchema = z.object({
  name: z.string().max(256).optional(),
  /** Stands for `name`, as some of E2B's SDKs send it. */
  alias: z.string().max(256).optional(),
  tags: z.array(z.string().max(128)).max(32).optional(),
  cpuCount: z.number().int().min(1).max(1_024).optional(),
  memoryMB: z.number().int().min(1).optional(),
  /** These ask for nothing, because each start may choose any size. */
  maxCpuCount: sizeSchema.shape.cpuCount,
  maxMemoryMB: sizeSchema.shape.memoryMB,
  minFreeDiskMb: z.number().int().min(1).optional(),
  teamID: z.string().optional(),
});

/** Returns the names that a build gets, for its job and for its client. */
function readNames(services: Services, body: z.infer<typeof reserveSchema>) {
  const given = body.name ?? body.alias ?? "";
  const { name, tag } = parseName(given);
  if (given === "" && !body.tags?.length) return { stored: {}, names: [], tags: [DEFAULT_TAG] };
  toValidTagName({ name, tag }, "name");
  assertNotAnId(services, name);
  const wanted = [...(given.includes(":") ? [tag] : []), ...(body.tags ?? [])];
  const tags = [...new Set(wanted.map((text) => parseTag(name, text)))];
  if (tags.length === 0) tags.push(DEFAULT_TAG);
  const bare = name.toLowerCase();
  // Something has to be found by the bare name.
  const isDefault =
    tags.includes(DEFAULT_TAG) || findExisting(services, toBareTagName(bare)) === undefined;
  const isDisplayed = isDefault && nameSchema.safeParse(bare).success;
  const others = tags
    .filter((tag) => tag !== DEFAULT_TAG)
    .map((tag) => toTagName({ name, tag: tag }));
  if (isDefault && !isDisplayed) others.push(toBareTagName(bare));
  const stored = {
    labels: { [NAME_LABEL]: bare },
    ...(isDisplayed ? { display_name: bare } : {}),
    ...(others.length === 0 ? {} : { tags: others }),
  };
  return { stored, names: [name], tags };
}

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
    const { stored, names, tags } = readNames(services, body);
    const { cpuCount, memoryMB, minFreeDiskMb } = body;
    const job = await services.templates.reserveBuild(callContext(c), {
      ...stored,
      ...(cpuCount === undefined ? {} : { cpu: String(cpuCount) }),
      ...(memoryMB === undefined ? {} : { memory: `${memoryMB}${MEBIBYTES}` }),
      ...(minFreeDiskMb === undefined
        ? {}
        : { writable_layer_size: `${minFreeDiskMb}${MEBIBYTES}` }),
    });
    const ids = { templateID: job.template_id, buildID: job.job_id, public: false };
    return json({ ...ids, names, tags, aliases: names }, 202);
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
    // The upload comes without a token, so the permit has to carry the project.
    const { project } = c.get("caller");
    const permit = deps.permits.give(project, qualifiedName(project, upload));
    const url = `${requestOrigin(c)}/e2b/uploads/${node}?permit=${permit}`;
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
    const { project, name } = splitName(deps.permits.take(c.req.query("permit") ?? ""));
    assertNotSuspended(deps.auth, { project });
    const storeAs = projectUploadName(project, name);
    await receiveUpload(deps, c, name, { isNamed: true, project, storeAs });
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
    const parent = body.fromTemplate && findTemplate(services, body.fromTemplate).template_id;
    const request = toBuildRequest(
      { ...body, fromTemplate: parent },
      inheritedRunAs(services, parent),
    );
    await services.templates.build(request, callContext(c), param(c, "build"));
    return json({}, 202);
  },
};

function inheritedRunAs(services: Services, templateId: string | undefined) {
  if (templateId === undefined) return undefined;
  const { user = "root", workingDir } = toGuestSpec(services.templates.storedRequest(templateId));
  return { user, folder: workingDir === "/" ? undefined : workingDir };
}

const BASE_PHASES = new Set(["PULLING", "UNPACKING"]);

/** Clients show the line of the user's program that belongs to the step. */
async function failureReason(
  services: Services,
  { job_id, error_message: message, phase }: JobInfo,
) {
  const [prefix = "", step] = /^(?:base|step (\d+)): /.exec(message) ?? [];
  const failedStep = step ?? (prefix !== "" || BASE_PHASES.has(phase) ? "base" : "finalize");
  const reason = { step: failedStep, message: message.slice(prefix.length), logEntries: [] };
  const user = /^the image has no user (\S+) in /.exec(reason.message)?.[1];
  if (user === undefined) return reason;
  const { items } = await services.jobs.log(job_id, { limit: LIMITS.jobLogLines });
  const run = `${prefix}RUN `;
  const line = items.findLast((line) => line.message.startsWith(run))?.message;
  if (line === undefined) return reason;
  const command = withoutLoginShell(line).slice(run.length);
  // Programs compare E2B's words.
  const text = `failed to run command '${command}': command failed: unauthenticated: invalid username: '${user}'`;
  return { ...reason, message: text };
}

const toLogEntry = ({ at, level, message }: JobLogLine) => ({
  timestamp: at,
  level,
  message: withoutLoginShell(message),
});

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
    const lines = await buildLogs.read(services, job, { offset, limit });
    const logEntries = lines.map(toLogEntry);
    return json({
      templateID: job.template_id,
      buildID: job.job_id,
      status: toBuildStatus(job),
      ...cubeBuild(job),
      logs: logEntries.map(({ message }) => message),
      logEntries,
      ...(job.status === "FAILED" ? { reason: await failureReason(services, job) } : {}),
    });
  },
};

export const buildRoutes: readonly E2bRoute[] = [reserve, files, upload, start, status];
