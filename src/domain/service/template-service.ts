/** Creates, changes and deletes templates, and chooses their replicas. */
import type { DurableSetting } from "../base/durable-setting.ts";
import type { CallContext } from "../access/call-context.ts";
import type { Caller } from "../access/roles.ts";
import type { LabelTemplateRequest } from "../base/labels.ts";
import type { ReservedBuild } from "../build/build-request.ts";
import type { ImageInspection, InspectImageRequest } from "../image/image-inspection.ts";
import type { RegistryLogin } from "../image/registry-login.ts";
import type { BuildTemplateRequest } from "../build/build-steps.ts";
import type { TemplateWhy } from "../maintenance/collection.ts";
import type { JobInfo } from "../records/job-schema.ts";
import type { CreateFromImageRequest, SandboxRequest } from "../records/request-schema.ts";
import type {
  CountRequest,
  OrderRequest,
  SortableTemplate,
  Page,
  PageRequest,
} from "../records/responses.ts";
import type { ReplicaStatus, ResolveResult, TemplateInfo } from "../records/template-schema.ts";
import type {
  ImageInfo,
  ImageTemplate,
  ImageTemplateRequest,
  RemoveImageOptions,
  RemovedImage,
} from "../template/image-template.ts";
import type { CreateTemplateRequest } from "../template/prepared.ts";
import type { RedoPreview, RedoRequest } from "../template/redo.ts";
import type { RenderedRequest } from "../template/render.ts";
import type { OwnStart } from "../template/resolve.ts";

export interface TemplateService {
  /**
   * Newest first. A running build appears as an entry before its template exists.
   * @throws AppError invalid_request for an unknown status or token, like all lists
   */
  list(
    filter?: PageRequest &
      CountRequest &
      OrderRequest<SortableTemplate> & {
        status?: string;
        text?: string;
        label?: string;
        /** Snapshots of sandboxes are stored as templates. Without a kind, the list has both. */
        kind?: TemplateInfo["kind"];
        /** Only those that this project owns. */
        project?: string;
        /** Only those that this project owns, and the shared ones. */
        visible_to?: string;
        artifact_id?: string;
        image_key?: string;
      },
  ): Page<TemplateInfo>;
  /** Looks for an id, then a tag, then a display name. @throws AppError template_not_found */
  get(idOrName: string): TemplateInfo;
  /** The stored create request with a fresh request id. @throws AppError template_not_found */
  storedRequest(id: string): SandboxRequest;
  /**
   * The request that has created the template from an image, without its password. Undefined for a
   * template of another origin, or if its jobs are gone. @throws AppError template_not_found
   */
  findImageRequest(id: string): Partial<CreateFromImageRequest> | undefined;
  /** The nodes to which the template is limited; empty for all, and for an unknown id. */
  listAllowedNodes(id: string): readonly string[];
  /**
   * Values of environment variables and annotations that were given for the template, also if its
   * build failed. They are redacted for callers that may not see them.
   */
  givenValues(id: string): readonly string[];
  /**
   * Reports whether a caller with the role `use` may see these values: those of templates that it
   * may run, and of the snapshots of its sandboxes.
   */
  showsValues(idOrName: string, caller: Caller): boolean;
  /** @throws AppError forbidden if the caller may start no sandbox from the template or snapshot */
  assertRunnable(id: string, caller: Caller): void;
  /**
   * Shows the request that a sandbox would be started with, without starting it.
   * @throws AppError template_not_found
   */
  renderRequest(id: string, request: SandboxRequest): RenderedRequest;
  /** Replicas by node, including PENDING ones that a node should make but has not started on. */
  replicas(id: string): readonly ReplicaStatus[];
  /** Effects of a redo, without starting it. @throws AppError as `redo` */
  previewRedo(id: string, request: RedoRequest): RedoPreview;
  /**
   * Lists users of the template and nodes where it is not ready. @throws AppError
   * template_not_found
   */
  explain(id: string): Promise<TemplateWhy>;
  /**
   * Rises with each change of a template, replica or node, on which the result of `resolve`
   * depends.
   */
  resolveRevision(): number;
  /** Chooses the replica for a sandbox. Served from memory, because every start waits for it. */
  resolve(request: SandboxRequest, start?: OwnStart): ResolveResult;
  /**
   * Creates a template from a prepared request and an existing root filesystem. Resolves when its
   * job has ended; the job continues if the caller disconnects.
   * @throws AppError invalid_request, template_already_exists, artifact_not_found,
   *   artifact_not_ready, no_template_nodes, daemon_draining, no_quorum; the error of its job
   */
  create(request: CreateTemplateRequest, context: CallContext): Promise<TemplateInfo>;
  /**
   * @throws AppError invalid_request, invalid_image_reference, no_template_nodes, daemon_draining
   */
  createFromImage(request: CreateFromImageRequest, context: CallContext): Promise<JobInfo>;
  /**
   * Makes a template from an image or template and steps. A newer build of the same name cancels
   * the one before.
   * @param job a job of `reserveBuild`, which then gets its steps
   * @throws AppError invalid_request, invalid_image_reference, template_not_found,
   *   driver_unsupported, no_template_nodes, daemon_draining, job_not_found, job_not_active
   */
  build(request: BuildTemplateRequest, context: CallContext, job?: string): Promise<JobInfo>;
  /**
   * Reads an image's configuration as a build on this node would find it.
   * @param request with `as_parent`, a local image or template of that name comes first
   * @throws AppError as `ImageSource.resolve`
   */
  inspectImage(
    request: InspectImageRequest & { readonly as_parent?: boolean },
    context: CallContext,
    signal?: AbortSignal,
  ): Promise<ImageInspection>;
  /** Stores nothing. @throws AppError as `ImageSource.checkLogin` */
  checkLogin(login: RegistryLogin, context: CallContext, signal: AbortSignal): Promise<void>;
  /**
   * Finds the caller's template for commands of an image, or begins to create it. Requests at the
   * same time get the same job, on any node.
   * @throws AppError as `inspectImage` and `createFromImage`
   */
  ensureForImage(
    request: ImageTemplateRequest,
    context: CallContext,
    signal?: AbortSignal,
  ): Promise<ImageTemplate>;
  /**
   * Returns the id of the template for the temporary guests of the caller's project, once it is
   * ready.
   * @throws AppError as `build`, template_has_no_ready_replica
   */
  ensureEmptyImage(context: CallContext): Promise<string>;
  /** Lists the images of the caller's project, or those without a project. Newest first. */
  listImages(context: CallContext): ImageInfo[];
  /**
   * Finds an image of the caller's project, or else a shared image of the operator.
   * @param name a reference, or a template's id
   * @throws AppError image_not_found
   */
  getImage(name: string, context: CallContext): Promise<ImageInfo>;
  /** @throws AppError image_not_found, invalid_image_reference, no_quorum */
  nameImage(name: string, target: string, context: CallContext): Promise<ImageInfo>;
  /**
   * Removes a name, and with the last name the template.
   * @throws AppError image_not_found, name_ambiguous, and as `delete`
   */
  removeImage(
    name: string,
    options: RemoveImageOptions,
    context: CallContext,
  ): Promise<RemovedImage>;
  /** Creates the job of a build whose request is still to come. @throws AppError no_quorum */
  reserveBuild(context: CallContext, about?: ReservedBuild): Promise<JobInfo>;
  /**
   * Rebuilds replicas. The existing ones serve until the new ones are READY.
   * @throws AppError template_not_found, template_attempt_in_progress, redo_not_allowed,
   *   no_failed_template_replicas, no_template_nodes, invalid_request, daemon_draining, no_quorum
   */
  redo(id: string, request: RedoRequest, context: CallContext): Promise<JobInfo>;
  /**
   * Deletes a template, or the snapshot with that id under the rules for snapshots.
   * @param options.force also cancels jobs that are still building it, and gives up its tags; never
   * overrides sandboxes
   * @param options.names the tags and names of images that the user gives up; by default `id`
   * @param options.tags further tags that the user gives up, together with the template's name
   * @throws AppError template_not_found, template_in_use, snapshot_in_use, template_protected,
   *   template_attempt_in_progress, peer_unreachable, no_quorum
   */
  delete(
    id: string,
    options: { force?: boolean; names?: readonly string[]; tags?: readonly string[] },
    context: CallContext,
  ): Promise<{ template_id: string }>;
  /** Lists the caller's tags that prevent a deletion by the id. @throws AppError template_not_found */
  listLostTags(id: string, context: Pick<CallContext, "caller">): string[];
  /**
   * Checks what this node knows against a deletion without force, apart from users and tags.
   * @throws AppError as `delete`
   */
  assertDeletable(id: string): void;
  /** Checks that the name, labels and settings can be changed. @throws AppError as `label` */
  assertEditable(id: string): void;
  /**
   * Changes the display name; a blank one removes it.
   * @throws AppError invalid_request, template_not_found, name_taken,
   *   template_attempt_in_progress, no_quorum
   */
  rename(id: string, name: string, context: CallContext): Promise<TemplateInfo>;
  /** @throws AppError template_not_found, template_attempt_in_progress, no_quorum */
  label(id: string, request: LabelTemplateRequest, context: CallContext): Promise<TemplateInfo>;
  /**
   * Protects a template or snapshot from deletion, or ends the protection.
   * @throws AppError template_not_found, template_attempt_in_progress, no_quorum
   */
  protect(id: string, isProtected: boolean, context: CallContext): Promise<TemplateInfo>;
  /**
   * Sets the idle time after which the template's later sandboxes sleep.
   * @param seconds 0 for never; null leaves the choice to their projects
   * @throws AppError template_not_found, template_attempt_in_progress, no_quorum
   */
  setSleep(id: string, seconds: number | null, context: CallContext): Promise<TemplateInfo>;
  /** Changes the fields that the setting has. @throws AppError as `setSleep` */
  setDurable(id: string, setting: DurableSetting, context: CallContext): Promise<TemplateInfo>;
  /**
   * Lets all projects run the template, or takes that back. Their running sandboxes continue.
   * @throws AppError template_not_found, invalid_request for a snapshot,
   *   template_attempt_in_progress, no_quorum
   */
  share(id: string, isShared: boolean, context: CallContext): Promise<TemplateInfo>;
}
