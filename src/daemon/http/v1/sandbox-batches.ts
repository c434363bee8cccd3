/** The route that starts many sandboxes with one request. */
import {
  assertNoProblems,
  httpRuleProblems,
  batchEventSchema,
  runBatchSchema,
  type BatchEvent,
  type Clock,
} from "../../../domain/index.ts";
import { batchConcurrency, startBatch, type BatchResult } from "../../control/scheduler/batch.ts";
import { API_HEADERS, toAppError } from "../kit/response.ts";
import { route, type Route } from "../kit/route.ts";
import { logFailure } from "../middleware/access-log.ts";
import { auditPart } from "../middleware/audit.ts";
import { named } from "./schemas.ts";
import { callContext } from "./templates.ts";

const LINES = "application/x-ndjson";
const ALIVE_MS = 15_000;

/** Buffers what the client has not read: a batch has at most a thousand short lines. */
function openLines(clock: Clock, onCancel: () => void) {
  const encoder = new TextEncoder();
  let controller: ReadableStreamDefaultController<Uint8Array> | undefined;
  let timer: { cancel(): void } | undefined;
  const send = (event: BatchEvent): void => {
    timer?.cancel();
    if (controller === undefined) return;
    controller.enqueue(encoder.encode(`${JSON.stringify(event)}\n`));
    timer = clock.after(ALIVE_MS, () => send({}));
  };
  const stop = (): void => {
    timer?.cancel();
    controller = undefined;
  };
  const body = new ReadableStream<Uint8Array>({
    start: (given) => void (controller = given),
    cancel() {
      stop();
      onCancel();
    },
  });
  const end = (last: BatchEvent): void => {
    send(last);
    controller?.close();
    stop();
  };
  return { body, send, end };
}

function toEvent(result: BatchResult): BatchEvent {
  if ("sandbox" in result) return result;
  const { code, message } = toAppError(result.error);
  return { index: result.index, error: { code, detail: message } };
}

const batch = route(
  {
    method: "post",
    path: "/v1/sandbox-batches",
    role: "use",
    target: "local",
    ownership: "none",
    summary:
      "Start many sandboxes over the cluster, and stream each result. If none starts, the response " +
      "is the first error",
    tag: "sandboxes",
    body: named("RunBatchRequest", runBatchSchema),
    responses: {
      200: {
        description: "one event per line",
        contentType: LINES,
        schema: named("BatchEvent", batchEventSchema),
      },
    },
  },
  async (deps, c, { body }) => {
    const { services, clock, log } = deps;
    assertNoProblems(httpRuleProblems(body.egress?.rules, "/egress/rules"));
    // A tag may move during the batch.
    const { template_id } = services.templates.get(body.template_id);
    c.set("subject", template_id);
    const left = new AbortController();
    const signal = AbortSignal.any([left.signal, c.req.raw.signal]);
    const context = { ...callContext(c), signal };
    const lines = openLines(clock, () => left.abort());
    const errors: unknown[] = [];
    const rows: Promise<void>[] = [];
    const { promise: first, resolve: onFirst } = Promise.withResolvers<undefined>();
    const onResult = (result: BatchResult): void => {
      lines.send(toEvent(result));
      if ("sandbox" in result) {
        rows.push(auditPart(deps, c, result.sandbox.sandbox_id, 201, result.sandbox.name));
        return onFirst(undefined);
      }
      const isNew = !signal.aborted && !errors.includes(result.error);
      if (isNew) logFailure(log, result.error, { request_id: context.requestId });
      errors.push(result.error);
    };
    const options = { concurrency: batchConcurrency(services.nodes.list()), onResult };
    const all = startBatch(services.sandboxes, { ...body, template_id }, context, options)
      .then(() => Promise.all(rows))
      .then(() => lines.end({ done: { started: rows.length, failed: errors.length } }));
    await Promise.race([first, all]);
    if (rows.length === 0) throw errors[0];
    return new Response(lines.body, { headers: { ...API_HEADERS, "content-type": LINES } });
  },
);

export const sandboxBatchRoutes: readonly Route[] = [batch];
