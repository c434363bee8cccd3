/**
 * Gives a booted template an image for containers. A container brings its own main command, so it
 * must not continue from a guest in which the template's command already runs.
 */
import {
  AppError,
  type BuildTemplateRequest,
  type CallContext,
  type ImageTemplate,
  type TemplateRecord,
  isInService,
  storedBuild,
  toGuestSize,
  toGuestSpec,
} from "../../../domain/index.ts";
import { type BuildRequestDeps, submitBuild } from "./build-request.ts";
import { assertMayConvert, describeImage } from "./image-templates.ts";
import { listBuiltImages, toBuildKey } from "./unchanged-builds.ts";
import { listActiveJobs } from "../records/records.ts";

/** The image has the template's files and size, and expires when it is unused. */
export async function ensureIdleImage(
  deps: BuildRequestDeps,
  { template_id, artifact_id = "", request }: TemplateRecord,
  context: CallContext,
): Promise<ImageTemplate> {
  const { records } = deps;
  // A project that runs a shared template gets an image of its own.
  const project = context.caller?.project;
  const config = records.get("artifact", artifact_id)?.image_config;
  if (config === undefined)
    throw new AppError("artifact_not_ready", `template ${template_id} has no root filesystem`);
  const described = describeImage(config);
  const { cpus, memoryMib } = toGuestSize(toGuestSpec(request));
  const build: BuildTemplateRequest = {
    as_image: true,
    stages: [{ template: template_id, steps: [] }],
    // Naming the command drops the template's start command.
    image_changes: { entrypoint: described.entrypoint, cmd: described.cmd },
    cpu: String(cpus),
    memory: `${memoryMib}Mi`,
  };
  const key = toBuildKey(storedBuild(build), undefined);
  const hasKey = (made: Pick<TemplateRecord, "project" | "image">) =>
    made.project === project && made.image?.build_key === key;
  const ready = listBuiltImages(records, project, key).find(
    (template) => isInService(template) && deps.canStart(template.template_id),
  );
  if (ready !== undefined) return { template_id: ready.template_id, ...described };
  assertMayConvert(context, `${template_id} must be converted to an image first`);
  const active = listActiveJobs(records).find(hasKey);
  const job_id =
    active?.job_id ?? (await submitBuild(deps, build, context, undefined, "derived image"));
  return { template_id: records.get("job", job_id)?.template_id ?? "", job_id, ...described };
}
