/** Finds or creates the template in which `templatecenter run` starts the commands of an image. */
import { createHash } from "node:crypto";
import {
  AppError,
  type CallContext,
  type CreateFromImageRequest,
  type GuestSize,
  type ImageConfig,
  type ImageTemplate,
  type ImageTemplateRequest,
  type TemplateInfo,
  type TemplateService,
  getArchitecture,
  getPreferredArchitecture,
  isActiveJob,
  isAppError,
  listDecidingNodes,
  nodeCapabilities,
  readPlatform,
  splitLocalImage,
  tcpPorts,
  toGuestSize,
  toGuestSpec,
  toPurposeLabels,
  type JobInfo,
  type TemplatePurpose,
} from "../../../domain/index.ts";
import type { TemplateQuota } from "../quotas/template-quota.ts";
import { type Nodes } from "../records/nodes.ts";
import type { Records } from "../records/records.ts";
import { findNamedImage, isOwnImage } from "./image-names.ts";

const WRITABLE_SIZE = "10Gi";
const EXPIRE_AFTER_S = 7 * 86_400;

export interface ImageTemplateDeps {
  readonly records: Pick<Records, "get">;
  readonly catchUp: () => Promise<void>;
  readonly nodes: Pick<Nodes, "all">;
  readonly templateQuota: Pick<TemplateQuota, "defaultSize">;
  /** @throws AppError for a reference that is not valid, or that the node's policy refuses */
  readonly checkReference: (reference: string) => void;
  readonly normalizeReference: (reference: string) => string;
}

interface Templates extends Pick<TemplateService, "list" | "get" | "resolve" | "inspectImage"> {
  createFromImage(
    request: CreateFromImageRequest,
    context: CallContext,
    madeFor: TemplatePurpose,
  ): Promise<JobInfo>;
}

const describeImage = (
  image: Pick<ImageConfig, "entrypoint" | "cmd"> & {
    exposed_ports?: readonly string[] | undefined;
  },
) => ({
  entrypoint: [...image.entrypoint],
  cmd: [...image.cmd],
  exposed_ports: tcpPorts(image.exposed_ports),
});

function isStale(templates: Templates, { template_id }: TemplateInfo): boolean {
  try {
    templates.resolve({ template_id }, {});
    return false;
  } catch (error) {
    return isAppError(error, "template_stale_needs_redo");
  }
}

const isUsable = (templates: Templates, one: TemplateInfo): boolean =>
  !["FAILED", "DELETING"].includes(one.status) && !isStale(templates, one);

/** Lists the project's usable templates with the key, newest first. */
const listUsable = (templates: Templates, key: string, project: string | undefined) =>
  templates
    .list({ image_key: key, kind: "template", ...(project && { project }) })
    .items.filter((template) => template.project === project)
    .filter((one) => isUsable(templates, one));

/** The settings that tell an image's templates apart. They idle until they get a main command. */
function toSettings(request: ImageTemplateRequest, hasSize: boolean) {
  const { writable_layer_size = WRITABLE_SIZE, cpus, memory } = request;
  const resources = hasSize ? { resources: { cpu: cpus, mem: memory } } : {};
  return { writable_layer_size, container_overrides: { command: [], args: [], ...resources } };
}

/** Returns the fields of a request that change a guest from the present to the wanted size. */
const sizeChanges = (present: GuestSize, wanted: GuestSize) => ({
  ...(wanted.cpus === present.cpus ? {} : { cpus: String(wanted.cpus) }),
  ...(wanted.memoryMib === present.memoryMib ? {} : { memory: `${wanted.memoryMib}Mi` }),
});

/** Adds the project's default size where the settings choose none. */
function withDefaultSize(settings: ReturnType<typeof toSettings>, size: GuestSize) {
  const { cpus, memory } = sizeChanges(toGuestSize(toGuestSpec({})), size);
  if ((cpus ?? memory) === undefined) return settings;
  const { container_overrides: overrides } = settings;
  const { cpu = cpus, mem = memory } = overrides.resources ?? {};
  return { ...settings, container_overrides: { ...overrides, resources: { cpu, mem } } };
}

/** Refuses the role `use`, which may run a converted image but not contact its source. */
function assertMayConvert({ actor, caller }: CallContext, why: string): void {
  if (caller?.role !== "use") return;
  const text = `${why}, which needs the role write, and ${actor} has the role use`;
  const hint = "run the image once with a token that has the role write";
  throw new AppError("forbidden", text, { meta: { role_needed: "write", hint } });
}

/** Without a driver for disks on demand, every node gets the whole image. */
function toStorageOptions(nodes: ReturnType<Nodes["all"]>) {
  const running = nodes.map(nodeCapabilities).filter(({ runsGuests }) => runsGuests);
  const isOnDemand = running.length > 0 && running.every(({ onDemand }) => onDemand);
  return { expire_after_s: EXPIRE_AFTER_S, ...(isOnDemand ? { on_demand: true } : {}) };
}

/** Makes the template of a build like that of a converted image. */
export const toBuiltImage = (
  request: CreateFromImageRequest,
  nodes: ReturnType<Nodes["all"]>,
  madeFor: TemplatePurpose,
): CreateFromImageRequest => ({
  ...request,
  labels: { ...request.labels, ...toPurposeLabels(madeFor) },
  container_overrides: { ...request.container_overrides, command: [], args: [] },
  ...toStorageOptions(nodes),
});

/** @throws AppError as `TemplateService.ensureForImage` */
export async function ensureImageTemplate(
  deps: ImageTemplateDeps,
  templates: Templates,
  request: ImageTemplateRequest,
  { context, signal }: { context: CallContext; signal: AbortSignal | undefined },
): Promise<ImageTemplate> {
  const { records } = deps;
  const { image, registry_username, registry_password } = request;
  deps.checkReference(image);
  const reference = deps.normalizeReference(image);
  const nodes = deps.nodes.all();
  const canResize = nodes.some((node) => nodeCapabilities(node).resize);
  const hasSize = (request.cpus ?? request.memory) !== undefined && !canResize;
  const size = hasSize ? { has_size: true } : {};
  const platform = readPlatform(request);
  // The ordinary template has a variant for each architecture that a node prefers.
  const isUsual =
    platform === undefined ||
    listDecidingNodes(nodes).map(getPreferredArchitecture).includes(platform);
  const settings = { ...toSettings(request, hasSize), ...(!isUsual && { platform }) };
  const hasPlatform = (one: TemplateInfo) =>
    platform === undefined ||
    one.status === "PENDING" ||
    getArchitecture(one) === platform ||
    one.variants?.some(
      ({ architecture, error }) => architecture === platform && error === undefined,
    ) === true;
  const hash = createHash("sha256").update(JSON.stringify([reference, settings]));
  const key = hash.digest("hex").slice(0, 24);
  // The key leaves this size out, so that the template stays in use when the limits change.
  const defaultSize = deps.templateQuota.defaultSize(context.caller?.project);
  const find = () => listUsable(templates, key, context.caller?.project).filter(hasPlatform);
  const describe = ({ template_id, job_id, status }: TemplateInfo) => {
    const job = records.get("job", job_id);
    // During a redo, the replicas from before still serve.
    const isPending = status === "PENDING" || (job?.operation === "CREATE" && isActiveJob(job));
    const stored = canResize ? records.get("template", template_id)?.request : undefined;
    const changes = stored && sizeChanges(toGuestSize(toGuestSpec(stored)), defaultSize);
    return { template_id, ...size, ...changes, ...(isPending ? { job_id } : {}) };
  };
  // A local image is usually one that its user is working on.
  const isChecked = splitLocalImage(reference) !== undefined && context.caller?.role !== "use";
  const { pull = isChecked ? "always" : "missing" } = request;
  const findKnown = (): ImageTemplate | undefined => {
    const named = findNamedImage(records, context.caller?.project, reference);
    const isNamed = named !== undefined && hasPlatform(templates.get(named));
    for (const known of isNamed ? [templates.get(named)] : find()) {
      const config = records.get("artifact", known.artifact_id)?.image_config;
      if (config !== undefined) return { ...describe(known), ...describeImage(config) };
    }
    return undefined;
  };
  const known =
    pull === "always" ? undefined : (findKnown() ?? (await deps.catchUp().then(findKnown)));
  if (known !== undefined) return known;
  if (pull === "never") {
    throw new AppError(
      "image_not_found",
      `no template was made for ${reference}, and pull is never`,
    );
  }
  const step = pull === "always" ? "looked up at its source" : "converted first";
  assertMayConvert(context, `${reference} must be ${step}`);
  // Also keeps a mistyped name from leaving a failed template.
  const login = { registry_username, registry_password };
  const found = await templates.inspectImage({ image, platform, ...login }, context, signal);
  const { identity, same_as = "" } = request;
  const named = records.get("template", same_as);
  const offered =
    named && isOwnImage(named, context.caller?.project) ? [templates.get(same_as)] : [];
  const same =
    offered.find((template) => isUsable(templates, template) && hasPlatform(template)) ??
    find().find((template) => template.image?.digest === found.digest);
  if (same !== undefined) return { ...describe(same), ...describeImage(found) };
  const madeFor = {
    purpose: "image",
    image: { key, digest: found.digest, ...(identity && { identity }) },
  };
  const { template_id, job_id } = await templates.createFromImage(
    {
      request_id: `run-${key}`,
      source_image_ref: reference,
      labels: toPurposeLabels(madeFor),
      ...login,
      ...withDefaultSize(settings, defaultSize),
      ...toStorageOptions(nodes),
    },
    { ...context, joins: true },
    madeFor,
  );
  return { template_id, job_id, ...size, ...describeImage(found) };
}
