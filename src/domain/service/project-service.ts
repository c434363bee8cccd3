/** Projects, which own sandboxes, templates and the like, and keep them from each other. */
import type { CallContext } from "../access/call-context.ts";
import type { ChangeProjectRequest, CreateProjectRequest, Project } from "../access/project.ts";
import type {
  ResumeProjectRequest,
  SuspendProjectRequest,
  SuspensionReport,
} from "../access/project-suspension.ts";

export interface ProjectService {
  /** Ordered by name. */
  list(): readonly Project[];
  /** From memory. @throws AppError project_not_found */
  get(name: string): Project;
  /** @throws AppError project_name_taken, invalid_request, no_quorum */
  create(request: CreateProjectRequest, context: CallContext): Promise<Project>;
  /** @throws AppError project_not_found, invalid_request, no_quorum */
  change(name: string, request: ChangeProjectRequest, context: CallContext): Promise<Project>;
  /**
   * Stores the suspension, and waits for the nodes that respond. May be repeated.
   * @throws AppError project_not_found, no_quorum
   */
  suspend(
    name: string,
    request: SuspendProjectRequest,
    context: CallContext,
  ): Promise<SuspensionReport>;
  /** Like `suspend`. @throws AppError project_not_found, no_quorum */
  resume(
    name: string,
    request: ResumeProjectRequest,
    context: CallContext,
  ): Promise<SuspensionReport>;
  /** Asks the nodes how far they are with the last suspension or resume. @throws AppError project_not_found */
  readSuspension(name: string): Promise<SuspensionReport>;
  /** Names the kinds of objects that the project has, which prevent its deletion. */
  listOwned(name: string): Promise<string[]>;
  /**
   * Deletes a project that owns nothing. Its name can't be used again.
   * @throws AppError project_not_found, project_in_use, no_quorum
   */
  delete(name: string, context: CallContext): Promise<void>;
}
