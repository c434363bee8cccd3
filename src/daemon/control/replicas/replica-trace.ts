/**
 * Traces the making of one replica. The spans are recorded together at the end, because the
 * template's record may reach this node before that of the job, which names their parent.
 */
import {
  isActiveJob,
  spanErrorCode,
  type DriverSnapshot,
  type EndedSpan,
  type TemplateRecord,
  type Tracer,
} from "../../../domain/index.ts";
import type { Records } from "../records/records.ts";

export interface ReplicaTrace {
  /** Ends the step before. The first one is `fetch`. */
  step(name: "wait" | "boot" | "restore"): void;
  made(snapshot: DriverSnapshot): void;
  failed(error: unknown): void;
}

/** Timings of a driver that lie after the guest was ready. */
const OF_SNAPSHOT = ["settle_ms", "snapshot_ms", "flush_ms"];

/** Returns undefined when tracing is off. */
export function traceReplica(
  { tracer, records }: { readonly tracer?: Tracer; readonly records: Pick<Records, "get"> },
  { template_id, artifact_id, job_id }: TemplateRecord,
): ReplicaTrace | undefined {
  if (tracer === undefined) return undefined;
  const job = () => records.get("job", job_id ?? "");
  const atStart = job();
  // A node may join weeks after the job, whose trace must not grow to that length.
  const isLate = atStart !== undefined && !isActiveJob(atStart);
  const startMs = tracer.now();
  const steps: EndedSpan[] = [];
  let open = { name: "fetch", startMs };
  let hasEnded = false;
  const step = (name: string, at = tracer.now()) => {
    steps.push({ ...open, endMs: at });
    open = { name, startMs: at };
  };
  const end = (errorCode?: string) => {
    if (hasEnded) return;
    hasEnded = true;
    const context = tracer.begin(isLate ? undefined : job()?.trace?.span);
    for (const span of [...steps, { ...open, errorCode }]) {
      tracer.record(tracer.begin(context.span), span);
    }
    const attributes = { job_id, template_id, artifact_id };
    tracer.record(context, { name: "replica", startMs, attributes, errorCode });
  };
  return {
    step,
    made({ timings }) {
      // The driver boots and snapshots in one call, and reports afterwards how long each part took.
      const at = tracer.now() - OF_SNAPSHOT.reduce((sum, name) => sum + (timings[name] ?? 0), 0);
      if (open.name === "boot" && "snapshot_ms" in timings && at >= open.startMs) {
        step("snapshot", at);
      }
      end();
    },
    failed: (error) => end(spanErrorCode(error)),
  };
}
