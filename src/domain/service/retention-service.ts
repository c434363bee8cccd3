/** Deletes old and unused templates. */
import type { CallContext } from "../access/call-context.ts";
import type { RetentionPolicy, RetentionReport } from "../template/retention.ts";

export interface RetentionService {
  /**
   * Deletes the templates that retention selects, with all checks of a deletion; `dryRun` only
   * reports them. The report includes templates that could not be deleted.
   * @param options.policy overrides the nodes' configuration
   */
  apply(
    options: { dryRun: boolean; policy?: Partial<RetentionPolicy> },
    context: CallContext,
  ): Promise<RetentionReport>;
}
