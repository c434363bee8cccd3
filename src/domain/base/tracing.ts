/**
 * The port for traces. A span gets its identity when the work begins, and is recorded as a whole
 * when the work has ended, which may be on another node. With tracing off there is no tracer.
 */
import { z } from "zod";
import { isAppError } from "./errors.ts";

/** Identifies a span and its parent, each in the form of W3C's `traceparent` header. */
export const spanContextSchema = z.looseObject({
  span: z.string().max(256),
  parent: z.string().max(256).optional(),
});
export type SpanContext = z.infer<typeof spanContextSchema>;

export const traceIdSchema = z
  .string()
  .max(256)
  .describe("id of the OpenTelemetry trace, if there is one");

/**
 * Holds ids, counts and this program's own constants. Texts of users and guests may contain
 * secrets.
 */
export type SpanAttributes = Readonly<Record<string, string | number | boolean | undefined>>;

export interface EndedSpan {
  readonly name: string;
  /** Milliseconds since the epoch. */
  readonly startMs: number;
  /** Now by default. */
  readonly endMs?: number;
  /** Names without a dot get the prefix `templatecenter.`. */
  readonly attributes?: SpanAttributes;
  /** Marks the span as failed. There is no message, because that may quote a guest. */
  readonly errorCode?: string | undefined;
  readonly isRequest?: boolean;
}

/** No method throws or waits. */
export interface Tracer {
  now(): number;
  /** Gives a new span its identity. Begins a trace if `parent` is absent or malformed. */
  begin(parent: string | undefined): SpanContext;
  record(context: SpanContext, span: EndedSpan): void;
  /** Makes the span `current` for everything that `work` calls, until `work` has ended. */
  within<T>(context: SpanContext, work: () => Promise<T>): Promise<T>;
  current(): string | undefined;
}

/** Returns the field by which users find the span's trace; none if the sampler has dropped it. */
export function traceIdField(span: string | undefined): { trace_id?: string } {
  const [, trace_id = "", , flags = "0"] = span?.split("-") ?? [];
  return Number.parseInt(flags, 16) % 2 === 1 ? { trace_id } : {};
}

export const spanErrorCode = (error: unknown): string =>
  isAppError(error) ? error.code : "internal";

/** Runs `work` in a child of the current span. */
export function inSpan<T>(
  tracer: Tracer | undefined,
  name: string,
  work: () => Promise<T>,
  describe: (result: T) => SpanAttributes = () => ({}),
): Promise<T> {
  if (tracer === undefined) return work();
  const context = tracer.begin(tracer.current());
  const begun = { name, startMs: tracer.now() };
  return tracer.within(context, work).then(
    (result) => {
      tracer.record(context, { ...begun, attributes: describe(result) });
      return result;
    },
    (error: unknown) => {
      tracer.record(context, { ...begun, errorCode: spanErrorCode(error) });
      throw error;
    },
  );
}
