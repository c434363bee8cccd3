/**
 * Templates with their artifacts and jobs as a project sees them: it changes its own, and reads
 * shared ones.
 */
import {
  ANNOTATIONS,
  AppError,
  SHARING_HINT,
  type ArtifactService,
  type BuildTemplateRequest,
  type CopyStep,
  type CreateTemplateRequest,
  type SandboxRequest,
  type SwarmView,
  type TemplateService,
  findArtifactId,
  isAppError,
  mapStages,
  maySee,
  templateSeenBy,
  invalidField,
  type JobInfo,
  type JobService,
} from "../../../domain/index.ts";
import { projectUploadName } from "../../control/builds/uploads.ts";
import { type ProjectScope, findVisible } from "./project-scope.ts";

/** Reports whether a template or snapshot that the project sees has the artifact. */
const isArtifactVisible = ({ services, project }: ProjectScope, artifact_id: string): boolean =>
  services.templates.list({ visible_to: project, artifact_id, limit: 1 }).items.length > 0;

/** @throws AppError artifact_not_found */
function visibleArtifactId(scope: ProjectScope, id: string): string {
  if (isArtifactVisible(scope, id)) return id;
  throw new AppError("artifact_not_found", `artifact ${JSON.stringify(id)} not found`);
}

const scopeUploads = ({ project }: ProjectScope, step: CopyStep): CopyStep => ({
  ...step,
  ...(step.upload === undefined ? {} : { upload: projectUploadName(project, step.upload) }),
  ...(step.times === undefined ? {} : { times: projectUploadName(project, step.times) }),
});

/** Replaces what the steps name by what it means for the project. */
function scopeBuild(scope: ProjectScope, request: BuildTemplateRequest): BuildTemplateRequest {
  return mapStages(request, (stage) => ({
    ...stage,
    ...(stage.template === undefined ? {} : { template: scope.templateId(stage.template) }),
    steps: stage.steps.map((step) => (step.type === "copy" ? scopeUploads(scope, step) : step)),
  }));
}

/** Ids are unique in the cluster, so a chosen one would show whether another project has it. */
function assertWithoutId({ template_id = "", annotations }: CreateTemplateRequest): void {
  if (`${template_id}${annotations?.[ANNOTATIONS.templateId] ?? ""}`.trim() === "") return;
  const detail = `must be left out, also in ${ANNOTATIONS.templateId}: a project chooses only names`;
  throw invalidField("/template_id", detail);
}

function scopeResolve(scope: ProjectScope, request: SandboxRequest): SandboxRequest {
  const wanted = request.template_id ?? request.annotations?.[ANNOTATIONS.templateId] ?? "";
  return wanted.trim() === "" ? request : { ...request, template_id: scope.templateId(wanted) };
}

/** The name that a registry does not deliver may have meant a private image of the operator. */
function addSharingHint(error: unknown): never {
  if (!isAppError(error, "image_not_found") && !isAppError(error, "registry_unauthorized"))
    throw error;
  throw new AppError(error.code, error.message, { meta: { hint: SHARING_HINT, ...error.meta } });
}

export function projectTemplates(scope: ProjectScope): Partial<TemplateService> {
  const { project, templateId } = scope;
  const { templates, jobs } = scope.services;
  const own = (idOrName: string): string => scope.ownTemplateId(idOrName);
  return {
    list({ order: given, ...filter } = {}) {
      const order: typeof given = given && {
        ...given,
        getValue: (template) => given.getValue(templateSeenBy(project, template)),
      };
      // As a filter, another project's name selects only what that project shares.
      const page = templates.list({ ...filter, order, visible_to: project });
      return { ...page, items: page.items.map((template) => templateSeenBy(project, template)) };
    },
    get: (id) => scope.template(id),
    storedRequest: (id) => templates.storedRequest(templateId(id)),
    renderRequest: (id, request) => templates.renderRequest(templateId(id), request),
    replicas: (id) => templates.replicas(templateId(id)),
    resolveRevision: () => templates.resolveRevision(),
    resolve: (request) => templates.resolve(scopeResolve(scope, request)),
    previewRedo: (id, request) => templates.previewRedo(own(id), request),
    async explain(idOrName) {
      const why = await templates.explain(templateId(idOrName));
      const sandboxes = await scope.sandboxIds();
      const references = why.references.filter(({ kind, id }) =>
        kind === "job" ? maySee(scope, jobs.get(id)) : sandboxes.has(id),
      );
      return { ...why, references };
    },
    async create(request, context) {
      assertWithoutId(request);
      const artifactId = findArtifactId(request);
      if (artifactId !== "") visibleArtifactId(scope, artifactId);
      return templates.create(request, context);
    },
    createFromImage: (request, context) => templates.createFromImage(request, context),
    ensureForImage: (...call) => templates.ensureForImage(...call).catch(addSharingHint),
    ensureEmptyImage: (context) => templates.ensureEmptyImage(context),
    listImages: (...call) => templates.listImages(...call),
    getImage: (...call) => templates.getImage(...call),
    nameImage: (...call) => templates.nameImage(...call),
    removeImage: (...call) => templates.removeImage(...call).catch(scope.withoutOtherUsers),
    checkLogin: (...call) => templates.checkLogin(...call),
    inspectImage: (...call) => templates.inspectImage(...call).catch(addSharingHint),
    reserveBuild: (context, about) => templates.reserveBuild(context, about),
    async build(request, context, reserved) {
      // The service checks who owns a reserved job, which this node may not know yet.
      return templates.build(scopeBuild(scope, request), context, reserved);
    },
    redo: async (id, request, context) => templates.redo(own(id), request, context),
    delete: async (id, options, context) =>
      templates
        .delete(own(id), { names: [id], ...options }, context)
        .catch(scope.withoutOtherUsers),
    listLostTags: (id, context) => templates.listLostTags(templateId(id), context),
    assertRunnable: (id, caller) => templates.assertRunnable(templateId(id), caller),
    assertDeletable: (id) => templates.assertDeletable(own(id)),
    assertEditable: (id) => templates.assertEditable(own(id)),
    findImageRequest: (id) => templates.findImageRequest(own(id)),
    listAllowedNodes: (id) => templates.listAllowedNodes(scope.template(id).template_id),
    rename: async (id, name, context) => templates.rename(own(id), name, context),
    label: async (id, request, context) => templates.label(own(id), request, context),
    protect: async (id, isProtected, context) => templates.protect(own(id), isProtected, context),
    setDurable: async (id, ...rest) => templates.setDurable(own(id), ...rest),
    setSleep: async (id, seconds, context) => templates.setSleep(own(id), seconds, context),
    share: async (id, isShared, context) => templates.share(own(id), isShared, context),
  };
}

/** The chunks that a node did not need to fetch would tell of the content of other projects. */
const withoutTransfers = (swarm: SwarmView): SwarmView => ({
  ...swarm,
  nodes: swarm.nodes.map((node) => ({
    ...node,
    have_chunks: node.complete ? node.have_chunks : 0,
    reused_chunks: 0,
    sources: {},
    sent_bytes: 0,
    down_bps: 0,
    up_bps: 0,
  })),
});

/** The bytes leave only as the export of an own template. */
export function projectArtifacts(scope: ProjectScope): Partial<ArtifactService> {
  const { artifacts } = scope.services;
  const visible = (id: string): string => visibleArtifactId(scope, id);
  return {
    get: (id) => artifacts.get(visible(id)),
    provenanceStatus: async (id) => artifacts.provenanceStatus(visible(id)),
    packages: async (id) => artifacts.packages(visible(id)),
    swarms: (id) =>
      artifacts
        .swarms(id === undefined ? undefined : visible(id))
        .filter(({ artifact_id }) => isArtifactVisible(scope, artifact_id))
        .map(withoutTransfers),
  };
}

/** A project sees only its own jobs, not those of shared templates. */
export function projectJobs(scope: ProjectScope): Partial<JobService> {
  const { project } = scope;
  const { jobs } = scope.services;
  const get = (id: string): JobInfo =>
    findVisible(
      "job_not_found",
      id,
      () => jobs.get(id),
      (job) => maySee(scope, job),
    );
  return {
    get,
    list({ template_id: named, ...filter } = {}) {
      if (named === undefined) return jobs.list({ ...filter, project });
      // Jobs may outlive their template.
      const template_id = scope.findTemplate(named)?.template_id ?? named;
      return jobs.list({ ...filter, template_id, project });
    },
    log: async (id, options) => jobs.log(get(id).job_id, options),
    cancel: async (id, context) => jobs.cancel(get(id).job_id, context),
  };
}
