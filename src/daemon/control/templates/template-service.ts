/** Checks requests about templates against the state, and writes their jobs. */
import {
  type CallContext,
  type CreateFromImageRequest,
  type ImageInspection,
  type InspectImageRequest,
  type JobRecord,
  type JobService,
  type RedoRequest,
  type TemplateService,
  maySee,
  newJobId,
  newTemplateId,
  normalizeFromImage,
  projectField,
  qualifiedName,
  readPlatform,
  templateScope,
  toTagNames,
  KeyedLock,
  type TemplatePurpose,
  isAppError,
} from "../../../domain/index.ts";
import type { Collection } from "../artifacts/collection.ts";
import { listTemplateJobs, withoutRecord } from "../jobs/find-jobs.ts";
import { pendingJob } from "../jobs/job-record.ts";
import { deriveJobId } from "../jobs/repeated.ts";
import { toNewTemplate, type TemplateQuota } from "../quotas/template-quota.ts";
import type { Nodes } from "../records/nodes.ts";
import { reserveBuild, submitBuild, type BuildRequestDeps } from "./build-request.ts";
import { createTemplate, type CreateDeps } from "./create.ts";
import type { Deletions } from "./deletions.ts";
import { ensureEmptyImage } from "./empty-image.ts";
import { ImageNames } from "./image-names.ts";
import { ensureIdleImage } from "./idle-image.ts";
import { listLostTags } from "./lost-tags.ts";
import { inspectLocalParent } from "./image-parents.ts";
import { withReturnJob, type ImageReturnDeps } from "./image-return.ts";
import { ensureImageTemplate, type ImageTemplateDeps } from "./image-templates.ts";
import type { InspectCall } from "./inspect-image.ts";
import { checkPlatform } from "./platforms.ts";
import { previewRedo, submitRedos } from "./redo.ts";
import { resolveTemplate, type ResolveDeps } from "./resolve.ts";
import { createTemplateEdits } from "./tags.ts";
import type { TemplateReads } from "./template-reads.ts";

export interface TemplateServiceDeps
  extends
    ResolveDeps,
    Omit<CreateDeps, "jobLog">,
    Omit<BuildRequestDeps, "canStart" | "imageTable"> {
  readonly nodes: Nodes;
  readonly store: ImageReturnDeps["store"];
  readonly imageSupply: ImageReturnDeps["imageSupply"];
  readonly templateQuota: Pick<TemplateQuota, "assertFits" | "defaultSize">;
  readonly normalizeReference: ImageTemplateDeps["normalizeReference"];
  readonly templates: TemplateReads;
  readonly jobs: Pick<JobService, "get">;
  readonly builds: BuildRequestDeps["builds"];
  readonly deletions: Pick<Deletions, "remove" | "assertDeletable">;
  readonly collection: Pick<Collection, "whyTemplate">;
  readonly checkLogin: TemplateService["checkLogin"];
  readonly inspectImage: (
    request: InspectImageRequest,
    call: InspectCall,
  ) => Promise<ImageInspection>;
  /** @throws AppError daemon_draining */
  readonly refuseWhenDraining: () => void;
}

export function createTemplateService(deps: TemplateServiceDeps): TemplateService {
  const { records, templates, jobs, builds, clock, refuseWhenDraining } = deps;
  const newJob = (stored: CreateFromImageRequest, requestId: string): JobRecord =>
    pendingJob(
      { node: deps.nodes.self, nowMs: clock.now(), limitMs: deps.jobDeadlineMs },
      {
        job_id: newJobId(deps.random),
        template_id: newTemplateId(deps.random),
        request_id: requestId,
        resource_type: "template",
        resource_id: "",
        operation: "CREATE",
        source_image_ref: stored.source_image_ref,
        writable_layer_size: stored.writable_layer_size,
        instance_type: stored.instance_type ?? "cubebox",
        network_type: stored.network_type ?? "tap",
        phase: "PULLING",
        request: stored,
      },
    );

  async function createFromImage(
    request: CreateFromImageRequest,
    context: CallContext,
    madeFor: TemplatePurpose = {},
  ) {
    refuseWhenDraining();
    deps.checkReference(request.source_image_ref);
    const stored = normalizeFromImage(request);
    const platform = checkPlatform(deps.nodes.all(), request);
    const requestId = request.request_id ?? context.requestId;
    const isShared = context.joins === true;
    const about = { project: context.caller?.project, digest: madeFor.image?.digest };
    const job = {
      ...newJob(stored, requestId),
      ...platform,
      ...madeFor,
      ...projectField(context.caller),
      ...(isShared ? { job_id: deriveJobId(records, stored, requestId, about) } : {}),
    };
    // A repeated request joins a job that has its quota already.
    if (records.get("job", job.job_id) === undefined)
      await deps.templateQuota.assertFits(toNewTemplate(job));
    if (request.registry_password !== undefined) {
      builds.keepCredentials(job.job_id, {
        username: request.registry_username ?? "",
        password: request.registry_password,
      });
    }
    const record = { ...job, resource_id: job.template_id };
    const write = (current: JobRecord | undefined) => (current === undefined ? record : undefined);
    await records.update("job", job.job_id, write, { isNew: !isShared });
    deps.jobLog.append(job.job_id, "info", `requested by ${context.actor}`);
    return jobs.get(job.job_id);
  }

  function canStart(template_id: string): boolean {
    try {
      resolveTemplate(deps, { template_id }, {});
      return true;
    } catch (error) {
      // A drained node still starts the temporary guests of its volumes.
      if (isAppError(error)) return error.code === "no_capacity";
      throw error;
    }
  }

  const buildDeps = { ...deps, canStart, imageTable: templates.getImageTable() };
  const emptyImages = new KeyedLock();
  const images = (context: CallContext) => new ImageNames(buildDeps, service, context);
  const service: TemplateService = {
    ...templates,
    ...createTemplateEdits(deps),
    resolve: (request, start) => resolveTemplate(deps, request, start),
    previewRedo: (id, request) => previewRedo(deps, id, request),
    async explain(idOrName) {
      const { template_id: id } = templates.get(idOrName);
      const template = records.get("template", id);
      if (template !== undefined) return deps.collection.whyTemplate(template);
      throw withoutRecord(records, id);
    },
    async create(request, context) {
      refuseWhenDraining();
      return createTemplate(deps, request, context);
    },
    createFromImage,
    async build(request, context, job) {
      refuseWhenDraining();
      return jobs.get(await submitBuild(buildDeps, request, context, job));
    },
    checkLogin: deps.checkLogin,
    async inspectImage(request, context, signal) {
      const { caller, maxWaitMs } = context;
      if (request.as_parent === true) {
        await deps.catchUp();
        const local = inspectLocalParent(
          buildDeps,
          caller?.project,
          request.image,
          readPlatform(request),
        );
        if (local !== undefined) return local;
      }
      deps.checkReference(request.image);
      return deps.inspectImage(request, { project: caller?.project, signal, maxWaitMs });
    },
    async ensureForImage(request, context, signal) {
      const image = await ensureImageTemplate(
        buildDeps,
        {
          ...service,
          createFromImage,
          ensureIdleImage: (...call) => ensureIdleImage(buildDeps, ...call),
        },
        request,
        { context, signal },
      );
      // A project can neither follow the job of a shared image, nor give that job a login.
      if (!maySee(context.caller, records.get("template", image.template_id) ?? {})) return image;
      const redo = async (login: RedoRequest) =>
        (await service.redo(image.template_id, login, context)).job_id;
      return withReturnJob(deps, image, { request, signal, redo });
    },
    ensureEmptyImage: (context) =>
      emptyImages.run(context.caller?.project ?? "", () => ensureEmptyImage(buildDeps, context)),
    listImages: (context) => images(context).list(),
    getImage: (name, context) => images(context).get(name),
    nameImage: (name, target, context) => images(context).name(name, target),
    removeImage: (name, options, context) => images(context).remove(name, options),
    async reserveBuild(context, about) {
      refuseWhenDraining();
      return jobs.get(await reserveBuild(buildDeps, context, about));
    },
    async redo(id, request, context) {
      refuseWhenDraining();
      const { registry_password: password } = request;
      const keep = (job: JobRecord) => {
        const username = job.request?.registry_username ?? "";
        if (password !== undefined) builds.keepCredentials(job.job_id, { username, password });
      };
      const jobIds = await submitRedos({ ...deps, onJob: keep }, id, request, context);
      for (const jobId of jobIds)
        deps.jobLog.append(jobId, "info", `requested by ${context.actor}`);
      return jobs.get(jobIds[0] ?? "");
    },
    async delete(id, { force = false, names = [id], tags = [] }, { actor, caller }) {
      const project = caller?.project;
      const named = [...names, ...tags].map((name) => qualifiedName(project, name.trim()));
      if (tags.length > 0) {
        const template = templates.get(id);
        named.push(qualifiedName(template.project, template.display_name));
      }
      return deps.deletions.remove(id, { force, actor, project, named });
    },
    assertDeletable: (id) => deps.deletions.assertDeletable(id),
    findImageRequest(id) {
      const first = listTemplateJobs(records, templates.get(id).template_id).at(-1);
      // The daemon has written the requests of variants and of templates with a purpose.
      const isOfUser = first?.variant_of === undefined && first?.purpose === undefined;
      return first?.operation === "CREATE" && isOfUser ? structuredClone(first.request) : undefined;
    },
    listAllowedNodes: (id) => templateScope(records.get("template", id)),
    listLostTags(id, { caller }) {
      const template = records.get("template", templates.get(id).template_id);
      return toTagNames(listLostTags(records, template), caller?.project);
    },
  };
  return service;
}
