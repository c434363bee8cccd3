/** Finds or builds the small template without files in which temporary guests run. */
import {
  defineIndex,
  toProjectKey,
  AppError,
  type BuildTemplateRequest,
  type CallContext,
  SCRATCH,
  findMinMemoryMib,
  isInService,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { jobEndInTime } from "../jobs/job-end.ts";
import { type BuildRequestDeps, submitBuild } from "./build-request.ts";
import { listActiveJobs } from "../records/records.ts";

const REQUEST: BuildTemplateRequest = {
  stages: [{ image: SCRATCH, steps: [] }],
  as_image: true,
  cpu: "1000m",
  writable_layer_size: "64Mi",
};

const EMPTY_IMAGES = defineIndex("template", (template) =>
  template.purpose === "empty" ? [toProjectKey(template)] : [],
);

/** @throws AppError as `TemplateService.ensureEmptyImage` */
export async function ensureEmptyImage(
  deps: BuildRequestDeps & NodeDeps<"catalog">,
  context: CallContext,
): Promise<string> {
  const { records } = deps;
  const project = context.caller?.project;
  const isOwn = (record: { project?: string; variant_of?: string }) =>
    record.project === project && record.variant_of === undefined;
  const known = records
    .index(EMPTY_IMAGES)
    .list(toProjectKey({ project }))
    .find(
      (template) =>
        isOwn(template) &&
        isInService(template) &&
        deps.isAvailable(records.get("artifact", template.artifact_id ?? "")) &&
        deps.canStart(template.template_id),
    );
  if (known !== undefined) return known.template_id;
  const request = { ...REQUEST, memory: `${findMinMemoryMib(deps.nodes.all())}Mi` };
  const begun =
    listActiveJobs(records).find((job) => isOwn(job) && job.purpose === "empty") ??
    records.get("job", await submitBuild(deps, request, context, undefined, "empty"));
  const ended = begun && (await jobEndInTime(deps, begun, context.signal));
  if (ended?.status !== "READY") {
    const why = ended?.error_message || "its job has not ended";
    const text = `the image for temporary guests was not built: ${why}`;
    throw new AppError("template_has_no_ready_replica", text);
  }
  await deps.catchUp();
  return ended.template_id;
}
