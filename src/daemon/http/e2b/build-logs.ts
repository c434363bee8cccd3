/** Reads logs of builds by the number of lines that a client has read already. */
import {
  LIMITS,
  FairShares,
  type JobLogLine,
  type Services,
  type JobInfo,
} from "../../../domain/index.ts";

const MAX_KNOWN = { each: 1_000, total: 4_000 };

export class BuildLogs {
  /** Positions in logs, by job and number of lines. Older lines of a long log are dropped. */
  readonly #positions = new FairShares<string, string>(MAX_KNOWN);

  async read(
    services: Pick<Services, "jobs">,
    { job_id: jobId, project }: Pick<JobInfo, "job_id" | "project">,
    { offset, limit }: { readonly offset: number; readonly limit: number },
  ): Promise<readonly JobLogLine[]> {
    const known = this.#positions.get(`${jobId} ${offset}`);
    const isFirst = offset === 0 || known !== undefined;
    const from = known === undefined ? {} : { after: known };
    const max = isFirst ? limit : LIMITS.jobLogLines;
    const page = await services.jobs.log(jobId, { ...from, limit: max });
    const items = isFirst ? page.items : page.items.slice(offset, offset + limit);
    const isWhole = isFirst || offset + limit >= page.items.length;
    if (isWhole && items.length > 0) {
      this.#positions.set(project, `${jobId} ${offset + items.length}`, page.read_to);
    }
    return items;
  }
}
