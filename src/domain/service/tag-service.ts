/** Tags: names that point to a template, with their history. */
import type { CallContext } from "../access/call-context.ts";
import type { Page, PageRequest } from "../records/responses.ts";
import type { PromoteTagRequest, RollbackTagRequest, TagRecord } from "../records/tag.ts";

export interface TagService {
  /** Ordered by name. The tag of a project is named `PROJECT/NAME`, here and in all requests. */
  list(page?: PageRequest): Page<TagRecord>;
  /** @throws AppError tag_not_found */
  get(name: string): TagRecord;
  /**
   * Points the tag to that template; with an expected target only if it points there now.
   * @throws AppError invalid_request, template_not_found, template_has_no_ready_replica,
   *   tag_moved, no_quorum
   */
  promote(name: string, request: PromoteTagRequest, context: CallContext): Promise<TagRecord>;
  /**
   * Points the tag to its previous target. A second rollback undoes the first.
   * @throws AppError tag_not_found, tag_moved, tag_has_no_history, template_not_found, no_quorum
   */
  rollback(name: string, request: RollbackTagRequest, context: CallContext): Promise<TagRecord>;
  /** Deletes the tag, but not its templates. @throws AppError tag_not_found, no_quorum */
  delete(name: string, context: CallContext): Promise<void>;
}
