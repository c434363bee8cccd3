/**
 * Finds out from what a template's variant is made, and whether its images have the architecture.
 */
import {
  AppError,
  type JobRecord,
  type StoredBuild,
  type TemplateRecord,
  getArchitecture,
  parseStoredBuild,
  toGuestSpec,
  toVariantRequest,
  withoutFields,
} from "../../../domain/index.ts";
import { FROM_STEPS } from "../artifacts/publish-file.ts";
import { listTemplateJobs } from "../jobs/find-jobs.ts";
import { listBuildSources, readVariant } from "./platforms.ts";
import { resolveStageImage, type SourceAccess, type StageImageDeps } from "./stage-images.ts";

type VariantJob = JobRecord & { readonly platform: string };

const refuse = (why: string) => new AppError("image_platform_missing", why);

/** Reads an image for the template's architecture and for the variant's. */
async function readBoth(
  deps: StageImageDeps,
  template: TemplateRecord,
  job: VariantJob,
  wanted: { build: StoredBuild; reference: string },
  access: SourceAccess,
) {
  const read = async (architecture: string) => {
    const image = await resolveStageImage(deps, { ...wanted, job, architecture }, access);
    await image.close();
    return image;
  };
  const [other, own] = [await read(job.platform), await read(getArchitecture(template.request))];
  if (own.digest === other.digest) throw refuse(`${own.reference} names no architecture`);
  return { own, other };
}

async function checkSteps(
  deps: StageImageDeps,
  template: TemplateRecord,
  job: VariantJob,
  access: SourceAccess,
): Promise<StoredBuild> {
  const first = listTemplateJobs(deps.records, template.template_id).find(({ build }) => build);
  const stored = first && parseStoredBuild(first);
  if (stored === undefined) throw refuse("its steps are no longer kept: build the template again");
  const build = withoutFields(stored, "variants", "tags", "display_name");
  if (stored.variants !== undefined) {
    const [, steps] = Object.entries(stored.variants).find(([name]) => name === job.platform) ?? [];
    if (steps === undefined) throw refuse("its build has no steps for that architecture");
    return { ...withoutFields(build, "image_changes"), ...steps };
  }
  const { images, templates } = listBuildSources(build);
  // A client has already put the values of variables into the steps of a Dockerfile.
  const text = JSON.stringify([build.stages, build.image_changes]);
  const assertUnused = (
    source: string,
    own: readonly string[] = [],
    other: readonly string[] = [],
  ) => {
    const used = own.find(
      (line) => !other.includes(line) && text.includes(line.replace(/^.*?=/, "")),
    );
    if (used !== undefined)
      throw refuse(
        `its steps use ${used.split("=")[0]}, which ${source} sets differently there: build the template again`,
      );
  };
  for (const id of templates) {
    const [own, other] = [getArchitecture(template.request), job.platform].map(
      (name) => toGuestSpec(readVariant(deps.records, id, name).request).env,
    );
    assertUnused(id, own, other);
  }
  for (const reference of images) {
    const { own, other } = await readBoth(deps, template, job, { build, reference }, access);
    assertUnused(reference, own.config.env, other.config.env);
  }
  return build;
}

/**
 * Adds the source to the job of a variant.
 * @throws AppError image_platform_missing, and errors of images
 */
export async function addVariantSource(
  deps: StageImageDeps,
  template: TemplateRecord,
  empty: VariantJob,
  access: SourceAccess,
): Promise<JobRecord> {
  const artifact = deps.records.get("artifact", template.artifact_id ?? "");
  if (artifact?.image_config === undefined) throw new AppError("artifact_not_ready");
  const login = access.credentials && { registry_username: access.credentials.username };
  const request = { ...toVariantRequest(template, artifact, artifact.image_config), ...login };
  const { source_image_ref: reference, writable_layer_size } = request;
  const job = { ...empty, request, source_image_ref: reference, writable_layer_size };
  if (artifact.build_key.startsWith(FROM_STEPS)) {
    return {
      ...job,
      operation: "BUILD",
      build: await checkSteps(deps, template, job, access),
    };
  }
  const { own } = await readBoth(
    deps,
    template,
    job,
    { build: { stages: [{ image: reference, steps: [] }] }, reference },
    access,
  );
  if (own.digest !== artifact.source_image_digest)
    throw refuse(`${reference} has changed since: create the template again`);
  return job;
}
