/** Reads logs of builds by the number of lines that a client has read already. */
import { LIMITS, type JobLogLine, type Services } from "../../../domain/index.ts";
import { bound } from "../kit/callers.ts";

const MAX_KNOWN = 1_000;

export class BuildLogs {
  /** Positions in logs, by job and number of lines. Older lines of a long log are dropped. */
  readonly #places = new Map<string, string>();

  async read(
    services: Pick<Services, "jobs">,
    jobId: string,
    { offset, limit }: { readonly offset: number; readonly limit: number },
  ): Promise<readonly JobLogLine[]> {
    const known = this.#places.get(`${jobId} ${offset}`);
    const isFirst = offset === 0 || known !== undefined;
    const from = known === undefined ? {} : { after: known };
    const most = isFirst ? limit : LIMITS.jobLogLines;
    const page = await services.jobs.log(jobId, { ...from, limit: most });
    const items = isFirst ? page.items : page.items.slice(offset, offset + limit);
    const isWhole = isFirst || offset + limit >= page.items.length;
    if (isWhole && items.length > 0) {
      this.#places.set(`${jobId} ${offset + items.length}`, page.read_to);
      bound(this.#places, MAX_KNOWN);
    }
    return items;
  }
}
