/** Starts the sandboxes of a batch. Each is an ordinary start, with its own checks and node. */
import {
  batchMember,
  isAppError,
  type CallContext,
  type NodeFact,
  type RunBatchRequest,
  type SandboxInfo,
  type SandboxService,
} from "../../../domain/index.ts";

export type BatchResult = { readonly index: number } & (
  { readonly sandbox: SandboxInfo } | { readonly error: unknown }
);

/** More starts at once only make each one slower, and the first results later. */
const STARTS_PER_CPU = 2;
const AT_ONCE = { min: 4, max: 256 } as const;
/** When this many starts have failed and none has succeeded, the others are not tried. */
const MAX_FAILURES = 16;

/** Number of starts that keep the nodes busy. */
export function batchConcurrency(nodes: readonly NodeFact[]): number {
  const open = nodes.filter(({ healthy, drained }) => healthy && !drained);
  const cpus = open.reduce((sum, { cpu_count }) => sum + cpu_count, 0);
  return Math.min(AT_ONCE.max, Math.max(AT_ONCE.min, cpus * STARTS_PER_CPU));
}

/**
 * Reports one result for each sandbox, in the order in which the starts end. When the context's
 * signal aborts, no further sandbox starts, and those that run stay.
 */
export async function startBatch(
  sandboxes: Pick<SandboxService, "run">,
  request: RunBatchRequest,
  context: CallContext,
  options: { readonly concurrency: number; readonly onResult: (result: BatchResult) => void },
): Promise<void> {
  const failures: unknown[] = [];
  let hasStarted = false;
  let next = 1;
  const startOne = async (index: number): Promise<BatchResult> => {
    if (!hasStarted && failures.length >= MAX_FAILURES) return { index, error: failures[0] };
    try {
      context.signal?.throwIfAborted();
      const sandbox = await sandboxes.run(batchMember(request, index), context);
      hasStarted = true;
      return { index, sandbox };
    } catch (error) {
      // A repeated batch starts the sandboxes whose names are still free.
      if (!isAppError(error, "sandbox_already_exists")) failures.push(error);
      return { index, error };
    }
  };
  const work = async (): Promise<void> => {
    while (next <= request.count) options.onResult(await startOne(next++));
  };
  await Promise.all(Array.from({ length: Math.min(options.concurrency, request.count) }, work));
}
