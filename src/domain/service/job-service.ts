/** Jobs and their logs. */
import type { CallContext } from "../access/call-context.ts";
import type { JobInfo } from "../records/job-schema.ts";
import type {
  CountRequest,
  OrderRequest,
  SortableJob,
  JobLogPage,
  Page,
  PageRequest,
} from "../records/responses.ts";

export interface JobService {
  /** Newest first. A template is named by id, tag or name. */
  list(
    filter?: PageRequest &
      CountRequest &
      OrderRequest<SortableJob> & {
        status?: string;
        template_id?: string;
        project?: string;
        /** A part of its id, or of the id, name or image of what it makes. */
        text?: string;
      },
  ): Page<JobInfo>;
  /** @throws AppError job_not_found */
  get(id: string): JobInfo;
  /**
   * Lines after `after` (a page's `read_to`, or a sequence), oldest first, from all nodes that
   * worked on the job or only from `node`. With `last`, only that many of the newest lines.
   * @throws AppError job_not_found, node_not_found
   */
  log(
    id: string,
    options?: { after?: string; limit?: number; last?: number; node?: string },
  ): Promise<JobLogPage>;
  /** @throws AppError job_not_found, job_not_active */
  cancel(id: string, context: CallContext): Promise<JobInfo>;
}
