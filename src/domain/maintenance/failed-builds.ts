/** Finds failed templates and snapshots, and those of them that a later build has superseded. */
import { qualifiedName } from "../access/ownership.ts";
import { AWAITS_RESTORE, type TemplateInfo } from "../records/template-schema.ts";
import type { JobInfo } from "../records/job-schema.ts";
import type { Attention } from "../records/responses.ts";
import { IMAGE_IS_LOST } from "../template/holders.ts";
import { replicaState } from "../template/replica.ts";
import { byText } from "./compat-matrix.ts";

/** Entry of a list of templates and snapshots. `display_name` is the name that it was made for. */
export type Build = Pick<
  TemplateInfo,
  | "template_id"
  | "kind"
  | "status"
  | "display_name"
  | "project"
  | "image_info"
  | "origin_sandbox_id"
  | "created_at"
> & {
  /** The rest, which is read only for failed builds. */
  view(): TemplateInfo;
};

type FindJob = (jobId: string) => Pick<JobInfo, "status" | "error_code"> | undefined;

const HAS_FAILED = new Set(["FAILED", "PARTIALLY_READY"]);
const IS_USABLE = new Set(["READY", "PARTIALLY_READY"]);

/** Builds with a key in common are attempts at the same thing: a name, or else an image. */
function buildKeys(build: Build): readonly string[] {
  const { kind, display_name: name, image_info: image, origin_sandbox_id: sandbox } = build;
  if (kind === "snapshot") return [`snapshot ${sandbox} ${name}`];
  const [reference = ""] = image.split("@");
  const ofImage = qualifiedName(build.project, `image ${reference}`);
  return name === "" ? [ofImage] : [qualifiedName(build.project, `name ${name}`), ofImage];
}

/**
 * Sorts failures into those that need an operator, and those that need nothing because of a later
 * build. Of several failures in a row only the last one needs somebody.
 * Both lists begin with the most recent change.
 */
export function failedBuilds(
  builds: readonly Build[],
  findJob: FindJob,
): { readonly attention: readonly Attention[]; readonly settled: readonly Attention[] } {
  const failed = builds
    .filter(({ status }) => HAS_FAILED.has(status))
    .map((build) => ({ build, one: build.view() }))
    .sort((a, b) => byText(b.one.updated_at, a.one.updated_at));
  const keys = new Set(failed.flatMap(({ build }) => buildKeys(build)));
  const latest = new Map<string, Build>();
  const usable = new Map<string, Build>();
  const keep = (map: Map<string, Build>, key: string, build: Build): void => {
    const known = map.get(key);
    if (known === undefined || known.created_at < build.created_at) map.set(key, build);
  };
  for (const build of failed.length === 0 ? [] : builds) {
    if (build.status === "DELETING") continue;
    for (const key of buildKeys(build)) {
      if (!keys.has(key)) continue;
      keep(latest, key, build);
      if (IS_USABLE.has(build.status)) keep(usable, key, build);
    }
  }
  const attention: Attention[] = [];
  const settled: Attention[] = [];
  for (const { build, one: template } of failed) {
    const job = findJob(template.job_id);
    if (wasGivenUp(template, job)) continue;
    const [key = ""] = buildKeys(build);
    const later = [usable.get(key), latest.get(key)].find(
      (other) => other !== undefined && other.created_at > build.created_at,
    );
    const about = describe(build, template);
    if (later === undefined && isCatchingUp(template))
      attention.push({
        ...about,
        next: "nodes are making their replicas; nothing has failed",
        isPassing: true,
      });
    else if (later === undefined) attention.push({ ...about, next: adviceOn(template, job) });
    else settled.push({ ...about, next: whyItNeedsNothing(later) });
  }
  return { attention, settled };
}

/** A node that is down is reported by itself. */
const isCatchingUp = ({ status, last_error, replicas }: TemplateInfo): boolean =>
  last_error === AWAITS_RESTORE ||
  (status === "PARTIALLY_READY" &&
    last_error !== IMAGE_IS_LOST &&
    replicas.every((replica) => replicaState(replica) !== "FAILED"));

/** A build that somebody cancelled, and of which nothing is left. */
const wasGivenUp = (template: TemplateInfo, job: ReturnType<FindJob>): boolean =>
  job?.error_code === "job_cancelled" &&
  template.replicas.length + template.desired_nodes.length === 0;

function describe(build: Build, template: TemplateInfo): Omit<Attention, "next"> {
  const { template_id: subject, kind, project, display_name } = build;
  const name = display_name && qualifiedName(project, display_name);
  const ready = template.replicas.filter(({ status }) => status === "READY").length;
  const why =
    template.status === "PARTIALLY_READY" && template.on_demand !== true
      ? `ready on ${ready} of ${template.desired_nodes.length} nodes` +
        (template.last_error === "" ? "" : `; elsewhere: ${template.last_error}`)
      : template.last_error || `no reason was recorded`;
  return { subject, kind, since: template.updated_at, why, ...(name === "" ? {} : { name }) };
}

function whyItNeedsNothing({ template_id: id, status }: Build): string {
  if (IS_USABLE.has(status)) return `made good by a later build, ${id}`;
  return status === "FAILED" ? `tried again since: see ${id}` : `${id} is being built in its place`;
}

/** Errors that another attempt with the same request would repeat. */
const OTHER_REQUEST: Readonly<Record<string, string>> = {
  image_not_found: "check the image's name, tag or path",
  image_refused: "the image is damaged or unsafe: its log names the entry",
  image_too_large: "use a smaller image, or raise the limit in the configuration",
  image_platform_missing: "publish the image for this platform",
  invalid_image_reference: "correct the image reference",
  registry_unauthorized: "give a registry user that may pull the image",
  guest_probe_failed: "check the port and path of the readiness probe: its log has the console",
};

function adviceOn(template: TemplateInfo, job: ReturnType<FindJob>): string {
  const { template_id: id, kind, job_id, status } = template;
  if (kind === "snapshot") {
    return template.replicas.some(({ kept }) => kept === true)
      ? "restore what it needs, such as a disk or a driver; it is checked every 30 s"
      : `take another one, and delete this: \`templatecenter snapshot delete ${id}\``;
  }
  if (template.last_error === IMAGE_IS_LOST) {
    // Only a converted image has a digest by which the cluster gets the same bytes again.
    if (template.image_info.includes(" + steps ") || template.origin_sandbox_id !== "")
      return "start one of its holders; if none has an intact copy, restore it from a backup or make it anew";
    return `start one of its holders, or wait until it is built again: \`templatecenter job log ${job_id}\``;
  }
  if (status === "PARTIALLY_READY") {
    return `fix the cause on these nodes, then: \`templatecenter tpl redo ${id} --failed-only\``;
  }
  const change = OTHER_REQUEST[job?.error_code ?? ""];
  const drop = `if nobody needs it: \`templatecenter tpl delete ${id}\``;
  if (change !== undefined) return `${change}, then create the template again; ${drop}`;
  const log = job === undefined ? "" : ` (\`templatecenter job log ${job_id}\`)`;
  // A failed commit has left nothing that a redo could use.
  if (template.origin_sandbox_id !== "" && template.desired_nodes.length === 0) {
    const commit = `templatecenter tpl commit ${template.origin_sandbox_id}`;
    return `fix the cause${log}, then: \`${commit}\`; ${drop}`;
  }
  return `fix the cause${log}, then: \`templatecenter tpl redo ${id}\`; ${drop}`;
}
