/**
 * Traces jobs of every operation by the changes to their records. The record carries the job's
 * span, so the trace needs no message of its own and outlives a leader. The node that writes the
 * end of a phase, or of the job, records its span.
 */
import {
  isActiveJob,
  traceIdField,
  type EndedSpan,
  type JobRecord,
  type SpanContext,
  type Tracer,
} from "../../../domain/index.ts";
import type { Records } from "../records/records.ts";

type JobChange = (current: JobRecord | undefined) => JobRecord | null | undefined;

/** A change that was proposed. Another node's may have won instead. */
interface Proposal {
  readonly before: JobRecord | undefined;
  readonly after: JobRecord;
}

const jobErrorCode = (job: JobRecord): string | undefined =>
  job.status === "FAILED" ? (job.error_code ?? "internal") : undefined;

/** Lists the spans below the job's that have ended by one of the proposals. */
function* childSpans(job: JobRecord, proposals: readonly Proposal[]): Generator<EndedSpan> {
  const { job_id } = job;
  for (const [index, { phase, started_at, ended_at }] of job.phases.entries()) {
    const hasEnded = ({ before, after }: Proposal) =>
      before?.phases[index]?.ended_at === undefined && after.phases[index]?.ended_at === ended_at;
    if (ended_at === undefined || phase === "READY" || !proposals.some(hasEnded)) continue;
    yield {
      name: `phase ${phase}`,
      startMs: Date.parse(started_at),
      endMs: Date.parse(ended_at),
      attributes: { job_id },
      errorCode: index === job.phases.length - 1 ? jobErrorCode(job) : undefined,
    };
  }
  const left = proposals.find(({ before, after }) => after.runs > (before?.runs ?? 0))?.before;
  if (left === undefined || left.runs === 0 || job.runs === left.runs) return;
  const attributes = { job_id, previous_node_id: left.worked_by, phase: left.phase };
  yield { name: "takeover", startMs: Date.parse(left.updated_at), attributes };
}

function recordSpans(tracer: Tracer, job: JobRecord, proposals: readonly Proposal[]): void {
  const { trace, job_id, template_id, artifact_id, sandbox_id, runs } = job;
  if (trace === undefined) return;
  for (const span of childSpans(job, proposals)) tracer.record(tracer.begin(trace.span), span);
  const hasEnded = ({ after }: Proposal) => !isActiveJob(after) && after.ended_at === job.ended_at;
  if (isActiveJob(job) || !proposals.some(hasEnded)) return;
  const { ready_node_count, failed_node_count } = job;
  tracer.record(trace, {
    name: `job ${job.operation}`,
    startMs: Date.parse(job.created_at),
    attributes: {
      job_id,
      template_id,
      artifact_id,
      sandbox_id,
      runs,
      ready_node_count,
      failed_node_count,
    },
    errorCode: jobErrorCode(job),
  });
}

/** Wraps the records so that every write of a job is traced. */
export function withJobTraces(records: Records, tracer: Tracer | undefined): Records {
  if (tracer === undefined) return records;
  const updateJob = async (id: string, change: JobChange, options?: { isNew?: boolean }) => {
    const request = tracer.current();
    const proposals: Proposal[] = [];
    let begun: SpanContext | undefined;
    const traced: JobChange = (before) => {
      const after = change(before);
      if (!after || (before !== undefined && !isActiveJob(before))) return after;
      proposals.push({ before, after });
      // A job that was submitted at a node without tracing begins its trace here.
      const parent = before === undefined ? request : undefined;
      const trace = before?.trace ?? (begun ??= tracer.begin(parent));
      return { ...after, trace, ...traceIdField(trace.span) };
    };
    const job = await records.update("job", id, traced, options);
    if (job !== undefined) recordSpans(tracer, job, proposals);
    return job;
  };
  // The compiler cannot narrow the type of the record by the value of `kind`.
  const update = (kind: string, ...rest: Parameters<typeof updateJob>) =>
    kind === "job" ? updateJob(...rest) : records.update(kind as "job", ...rest);
  return { ...records, update: update as Records["update"] };
}
