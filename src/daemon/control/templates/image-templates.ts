/** Finds or creates the template in which `templatecenter run` starts the commands of an image. */
import { createHash } from "node:crypto";
import {
  AppError,
  isActiveJob,
  isAppError,
  nodeCapabilities,
  splitLocalImage,
  tcpPorts,
  type CallContext,
  type ImageConfig,
  type ImageTemplate,
  type ImageTemplateRequest,
  type TemplateInfo,
  type TemplateService,
} from "../../../domain/index.ts";
import type { Nodes } from "../records/nodes.ts";
import type { Records } from "../records/records.ts";

/** Its value is a hash of the image's reference and the template's settings. */
const KEY_LABEL = "templatecenter.run";
const DIGEST_LABEL = "templatecenter.run.digest";
const WRITABLE_SIZE = "10Gi";
const EXPIRE_AFTER_S = 7 * 86_400;

export interface ImageTemplateDeps {
  readonly records: Pick<Records, "get">;
  readonly nodes: Pick<Nodes, "all">;
  /** @throws AppError for a reference that is not valid, or that the node's policy refuses */
  readonly checkReference: (reference: string) => void;
  readonly normalizeReference: (reference: string) => string;
}

type Templates = Pick<TemplateService, "list" | "resolve" | "inspectImage" | "createFromImage">;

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
    templates.resolve({ template_id });
    return false;
  } catch (error) {
    return isAppError(error, "template_stale_needs_redo");
  }
}

/** Lists the project's usable templates with the key, newest first. Commits inherit labels. */
const listUsable = (templates: Templates, key: string, project: string | undefined) =>
  templates
    .list({ label: `${KEY_LABEL}=${key}`, kind: "template", ...(project && { project }) })
    .items.filter((one) => one.project === project && one.origin_sandbox_id === "")
    .filter((one) => !["FAILED", "DELETING"].includes(one.status) && !isStale(templates, one));

/** The settings that tell an image's templates apart. They idle until they get a main command. */
function toSettings(request: ImageTemplateRequest, hasSize: boolean) {
  const { writable_layer_size = WRITABLE_SIZE, cpus, memory } = request;
  const resources = hasSize ? { resources: { cpu: cpus, mem: memory } } : {};
  return { writable_layer_size, container_overrides: { command: [], args: [], ...resources } };
}

/** Without a driver for disks on demand, every node gets the whole image. */
function toStorageOptions(nodes: ReturnType<Nodes["all"]>) {
  const running = nodes.map(nodeCapabilities).filter(({ runsGuests }) => runsGuests);
  const isOnDemand = running.length > 0 && running.every(({ onDemand }) => onDemand);
  return { expire_after_s: EXPIRE_AFTER_S, ...(isOnDemand ? { on_demand: true } : {}) };
}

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
  const hasSize =
    (request.cpus ?? request.memory) !== undefined &&
    !nodes.some((node) => nodeCapabilities(node).resize);
  const size = hasSize ? { has_size: true } : {};
  const settings = toSettings(request, hasSize);
  const hash = createHash("sha256").update(JSON.stringify([reference, settings]));
  const key = hash.digest("hex").slice(0, 24);
  const find = () => listUsable(templates, key, context.caller?.project);
  const describe = ({ template_id, job_id, status }: TemplateInfo) => {
    const job = records.get("job", job_id);
    // During a redo, the replicas from before still serve.
    const isPending = status === "PENDING" || (job?.operation === "CREATE" && isActiveJob(job));
    return { template_id, ...size, ...(isPending ? { job_id } : {}) };
  };
  // A local image is usually one that its user is working on.
  const { pull = splitLocalImage(reference) === undefined ? "missing" : "always" } = request;
  for (const known of pull === "always" ? [] : find()) {
    const config = records.get("artifact", known.artifact_id)?.image_config;
    if (config !== undefined) return { ...describe(known), ...describeImage(config) };
  }
  if (pull === "never") {
    throw new AppError(
      "image_not_found",
      `no template was made for ${reference}, and pull is never`,
    );
  }
  // Also keeps a mistyped name from leaving a failed template.
  const login = { registry_username, registry_password };
  const found = await templates.inspectImage({ image, ...login }, context, signal);
  const same = find().find(({ labels }) => labels[DIGEST_LABEL] === found.digest);
  if (same !== undefined) return { ...describe(same), ...describeImage(found) };
  const { template_id, job_id } = await templates.createFromImage(
    {
      request_id: `run-${key}`,
      source_image_ref: reference,
      labels: { [KEY_LABEL]: key, [DIGEST_LABEL]: found.digest },
      ...login,
      ...settings,
      ...toStorageOptions(nodes),
    },
    { ...context, joins: true },
  );
  return { template_id, job_id, ...size, ...describeImage(found) };
}
