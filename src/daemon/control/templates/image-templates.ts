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
  isDerived,
  isImage,
  isRegistryImage,
  listDecidingNodes,
  maySeeTemplate,
  nodeCapabilities,
  readPlatform,
  splitLocalImage,
  tcpPorts,
  toGuestSize,
  toGuestSpec,
  type JobInfo,
  type JobRecord,
  type TemplateRecord,
  type TemplatePurpose,
} from "../../../domain/index.ts";
import type { TemplateQuota } from "../quotas/template-quota.ts";
import { type Nodes } from "../records/nodes.ts";
import type { ImageName } from "./image-name-records.ts";
import { findSourceName } from "./image-origin.ts";
import { isOwnTemplate } from "./image-table.ts";
import { type PulledNameDeps, choosePullTime, movePulledName } from "./pulled-names.ts";

const WRITABLE_SIZE = "10Gi";
const EXPIRE_AFTER_S = 7 * 86_400;

export interface ImageTemplateDeps extends PulledNameDeps {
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
    madeFor: TemplatePurpose & Pick<JobRecord, "name_requested_at" | "pull_rules">,
  ): Promise<JobInfo>;
  ensureIdleImage(template: TemplateRecord, context: CallContext): Promise<ImageTemplate>;
}

export const describeImage = (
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

const isUsable = (templates: Templates, template: TemplateInfo): boolean =>
  !["FAILED", "DELETING"].includes(template.status) && !isStale(templates, template);

/** Lists the project's usable templates with the key, newest first. */
const listUsable = (templates: Templates, key: string, project: string | undefined) =>
  templates
    .list({ image_key: key, kind: "template", ...(project && { project }) })
    .items.filter((template) => template.project === project)
    .filter((template) => isUsable(templates, template));

/** The settings that tell an image's templates apart. They idle until they get a main command. */
function toSettings(request: ImageTemplateRequest, hasSize: boolean) {
  const { writable_layer_size = WRITABLE_SIZE, cpus, memory } = request;
  const resources = hasSize ? { resources: { cpu: cpus, mem: memory } } : {};
  return { writable_layer_size, container_overrides: { command: [], args: [], ...resources } };
}

const toImageKey = (reference: string | undefined, settings: object): string =>
  createHash("sha256")
    .update(JSON.stringify([reference, settings]))
    .digest("hex")
    .slice(0, 24);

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
export function assertMayConvert({ actor, caller }: CallContext, why: string): void {
  if (caller?.role !== "use") return;
  const text = `${why}, which needs the role write, and ${actor} has the role use`;
  const hint = "run the image once with a token that has the role write";
  throw new AppError("forbidden", text, { meta: { role_needed: "write", hint } });
}

/**
 * Without a driver for disks on demand, every node gets the whole image.
 * @param canReturn a pull or the daemon brings the image back after its expiry
 */
function toStorageOptions(nodes: ReturnType<Nodes["all"]>, canReturn: boolean) {
  const running = nodes.map(nodeCapabilities).filter(({ runsGuests }) => runsGuests);
  const isOnDemand = running.length > 0 && running.every(({ onDemand }) => onDemand);
  return {
    ...(canReturn && { expire_after_s: EXPIRE_AFTER_S }),
    ...(isOnDemand && { on_demand: true }),
  };
}

/** Makes the template of a build like that of a converted image. */
export const toBuiltImage = (
  request: CreateFromImageRequest,
  nodes: ReturnType<Nodes["all"]>,
  madeFor: TemplatePurpose,
): CreateFromImageRequest => ({
  ...request,
  container_overrides: { ...request.container_overrides, command: [], args: [] },
  ...toStorageOptions(nodes, isDerived(madeFor)),
});

/** @throws AppError as `TemplateService.ensureForImage` */
export async function ensureImageTemplate(
  deps: ImageTemplateDeps,
  templates: Templates,
  request: ImageTemplateRequest,
  { context, signal }: { context: CallContext; signal: AbortSignal | undefined },
): Promise<ImageTemplate> {
  const { records, imageTable } = deps;
  const project = context.caller?.project;
  const { image, registry_username, registry_password, pull_rules } = request;
  const reference = deps.normalizeReference(image);
  const name = { project, image: reference };
  // The policy is about sources, and a given name has no source.
  if (imageTable.findGiven(name) === undefined) deps.checkReference(image);
  const isLocal = splitLocalImage(reference) !== undefined;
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
  const hasPlatform = (template: TemplateInfo) =>
    platform === undefined ||
    template.status === "PENDING" ||
    getArchitecture(template) === platform ||
    template.variants?.some(
      ({ architecture, error }) => architecture === platform && error === undefined,
    ) === true;
  const key = toImageKey(reference, settings);
  // The key leaves this size out, so that the template stays in use when the limits change.
  const defaultSize = deps.templateQuota.defaultSize(project);
  const find = (source: ImageName = name) => {
    // A digest also means the images that were pulled by a tag.
    const byTag = reference.includes("@") ? imageTable.listFromSource(source) : [];
    const keys = new Set([
      key,
      ...byTag.map((template) => toImageKey(findSourceName(template), settings)),
    ]);
    return [...keys]
      .flatMap((key) => listUsable(templates, key, source.project))
      .filter((template) => maySeeTemplate(name, template))
      .filter(
        (template) =>
          !reference.includes("@sha256:") ||
          isLocal ||
          reference.endsWith(`@${template.image?.digest ?? ""}`),
      )
      .filter(hasPlatform);
  };
  const describe = ({ template_id, job_id, status }: TemplateInfo) => {
    const job = records.get("job", job_id);
    // During a redo, the replicas from before still serve.
    const isPending = status === "PENDING" || (job?.operation === "CREATE" && isActiveJob(job));
    const stored = canResize ? records.get("template", template_id)?.request : undefined;
    const changes = stored && sizeChanges(toGuestSize(toGuestSpec(stored)), defaultSize);
    return { template_id, ...size, ...changes, ...(isPending ? { job_id } : {}) };
  };
  // A local image is usually one that its user is working on.
  const isChecked = isLocal && context.caller?.role !== "use";
  const { pull = isChecked ? "always" : "missing" } = request;
  const findKnown = async (): Promise<ImageTemplate | undefined> => {
    const source = imageTable.resolve(name);
    const { template, isGiven, pulledDigest } = imageTable.find(source);
    const given = (isGiven && template ? [templates.get(template.template_id)] : []).filter(
      hasPlatform,
    );
    if (given.length > 0 && template && !isImage(template))
      return templates.ensureIdleImage(template, context);
    const isPulled = (template: TemplateInfo) =>
      pulledDigest === undefined || template.image?.digest === pulledDigest;
    for (const known of given.length > 0 ? given : find(source).filter(isPulled)) {
      const config = records.get("artifact", known.artifact_id)?.image_config;
      if (config !== undefined) return { ...describe(known), ...describeImage(config) };
    }
    return undefined;
  };
  const known =
    pull === "always" ? undefined : ((await findKnown()) ?? (await deps.catchUp().then(findKnown)));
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
  const found = await templates.inspectImage(
    { image, platform, ...login, pull_rules },
    context,
    signal,
  );
  // Another node may just have moved the name.
  if (pull === "always" && !isLocal) await deps.catchUp();
  const { identity, same_as = "" } = request;
  const named = records.get("template", same_as);
  const offered =
    named && isOwnTemplate(named, project) && isImage(named) ? [templates.get(same_as)] : [];
  const same =
    offered.find((template) => isUsable(templates, template) && hasPlatform(template)) ??
    find().find((template) => template.image?.digest === found.digest);
  const pulled = { name, versions: find(), actor: context.actor };
  if (same !== undefined) {
    if (same.image?.digest === found.digest) await movePulledName(deps, pulled, same);
    return { ...describe(same), ...describeImage(found) };
  }
  const madeFor = {
    purpose: "image",
    image: { key, digest: found.digest, ...(identity && { identity }) },
  };
  const { template_id, job_id } = await templates.createFromImage(
    {
      request_id: `run-${key}`,
      source_image_ref: reference,
      ...login,
      ...withDefaultSize(settings, defaultSize),
      ...toStorageOptions(nodes, isRegistryImage(reference)),
    },
    { ...context, joins: true },
    { ...madeFor, pull_rules, name_requested_at: choosePullTime(deps, pulled) },
  );
  return { template_id, job_id, ...size, ...describeImage(found) };
}
