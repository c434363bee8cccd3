/** Requests between the node that schedules a sandbox and the nodes that may start it. */
import { z } from "zod";
import {
  AppError,
  ROLES,
  createVolumeSchema,
  isAppError,
  isErrorCode,
  nodeLoadSchema,
  runSandboxSchema,
  sandboxSchema,
  volumeSchema,
  type CallContext,
  type CreateVolumeRequest,
  type NodeLoad,
  type RunSandboxRequest,
  type SandboxInfo,
  type StartOptions,
  type Tracer,
  type VolumeInfo,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { wasNeverSent } from "../rpc/fail-fast.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import { createRetryIfBehind } from "../records/catch-up.ts";

const word = z.string().max(1_024);

/** The receiving node trusts the sender, which has identified the caller. */
const contextSchema = z.object({
  request_id: word,
  actor: word,
  caller: z
    .looseObject({
      actor: word,
      /** A role that this node does not know counts as no role. */
      role: z.enum(ROLES).optional().catch(undefined),
      token_id: word.optional(),
      templates: z.array(word).optional(),
      project: word.optional(),
    })
    .optional(),
  traceparent: word.optional(),
});

/** The node's own errors travel in the response, so that they differ from a lost response. */
const errorSchema = z.object({
  code: z.string(),
  message: z.string(),
  meta: z.record(z.string(), z.unknown()),
});

/** Longer than any driver takes for a start, also with a queue of starts before it. */
const START_TIMEOUT_MS = 10 * 60_000;

export const schedulerProtocol = defineProtocol({
  id: "scheduler",
  subject: "a request of a scheduler",
  methods: {
    load: { request: z.object({ template_id: word }), response: nodeLoadSchema },
    cancel: { request: z.object({ start_id: word }), response: z.looseObject({}) },
  },
});

/** A protocol of its own: a stream serves only so many requests at once, and starts take long. */
export const startProtocol = defineProtocol({
  id: "start",
  subject: "a request for a sandbox or volume",
  methods: {
    sandbox: {
      request: z.object({
        start_id: word,
        request: runSandboxSchema,
        context: contextSchema,
        with_tokens: z.boolean().optional(),
        monitored: z.boolean().optional(),
      }),
      response: z.looseObject({ sandbox: sandboxSchema.optional(), error: errorSchema.optional() }),
      timeoutMs: START_TIMEOUT_MS,
    },
    volume: {
      request: z.object({ request: createVolumeSchema, context: contextSchema }),
      response: z.looseObject({ volume: volumeSchema.optional(), error: errorSchema.optional() }),
      timeoutMs: START_TIMEOUT_MS,
    },
  },
});

export type StartOnNode = (
  nodeId: string,
  request: RunSandboxRequest,
  context: CallContext,
  options: StartOptions,
) => Promise<SandboxInfo>;

export interface SchedulerRpc {
  /** @throws AppError peer_unreachable, wire_invalid */
  readonly load: (nodeId: string, templateId: string) => Promise<NodeLoad>;
  /** @throws AppError as `LocalStarts.start`; wire_invalid if the sandbox may have been started */
  readonly start: StartOnNode;
  /** @throws AppError as `LocalStarts.createVolume`; wire_invalid if it may have been created */
  readonly createVolume: (
    nodeId: string,
    request: CreateVolumeRequest,
    context: CallContext,
  ) => Promise<VolumeInfo>;
}

/** This node as the target of any scheduler: see `lifecycle/local-starts.ts`. */
export interface StartTarget {
  load(templateId: string): Promise<NodeLoad>;
  start(
    request: RunSandboxRequest,
    context: CallContext,
    options: StartOptions,
  ): Promise<SandboxInfo>;
  createVolume(request: CreateVolumeRequest, context: CallContext): Promise<VolumeInfo>;
}

export interface SchedulerRpcDeps extends NodeDeps<
  "clock" | "random" | "tracer" | "transport" | "members" | "catchUp"
> {
  readonly starts: StartTarget;
  /** Calls back when the node is found dead or is removed. The result ends the watch. */
  readonly onNodeLost: (nodeId: string, listener: () => void) => () => void;
}

const toContext = ({ request_id, actor, caller }: z.output<typeof contextSchema>): CallContext => ({
  requestId: request_id,
  actor,
  ...(caller === undefined ? {} : { caller }),
});

function encodeError(error: unknown): z.input<typeof errorSchema> {
  if (!isAppError(error)) throw error;
  return { code: error.code, message: error.message, meta: error.meta };
}

function decodeError(nodeId: string, error: z.output<typeof errorSchema> | undefined): AppError {
  if (error === undefined) return new AppError("wire_invalid", `node ${nodeId} sent no result`);
  const { code, message, meta } = error;
  return new AppError(isErrorCode(code) ? code : "internal", message, { meta });
}

/** Continues the sender's trace. */
function inTrace<T>(
  tracer: Tracer | undefined,
  parent: string | undefined,
  work: () => Promise<T>,
): Promise<T> {
  if (tracer === undefined) return work();
  const context = tracer.begin(parent);
  const span = { name: "scheduled start", startMs: tracer.now() };
  return tracer.within(context, work).finally(() => tracer.record(context, span));
}

/** A request that arrives again within this time after its end gets the first response. */
const REMEMBERED_MS = 60_000;

type StartResponse = { sandbox: SandboxInfo } | { error: z.input<typeof errorSchema> };

function serve(deps: SchedulerRpcDeps): void {
  const { transport, starts, tracer, clock } = deps;
  // The scheduling node may have heard of the template first.
  const retryIfBehind = createRetryIfBehind(deps);
  const known = new Map<string, { abort: AbortController; response: Promise<StartResponse> }>();
  serveRpc(transport, schedulerProtocol, {
    load: ({ template_id }) => starts.load(template_id),
    cancel({ start_id }) {
      known.get(start_id)?.abort.abort(new AppError("job_cancelled", "the start was cancelled"));
      return {};
    },
  });
  serveRpc(transport, startProtocol, {
    sandbox({ start_id, request, context, with_tokens = false, monitored = false }) {
      const repeated = known.get(start_id);
      if (repeated !== undefined) return repeated.response;
      const abort = new AbortController();
      const own = { ...toContext(context), signal: abort.signal };
      const options = { withTokens: with_tokens, isMonitored: monitored };
      const response = inTrace(tracer, context.traceparent, () =>
        retryIfBehind(() => starts.start(request, own, options)),
      )
        .then(
          (sandbox) => ({ sandbox }),
          (error: unknown) => ({ error: encodeError(error) }),
        )
        .finally(() => clock.after(REMEMBERED_MS, () => known.delete(start_id)));
      known.set(start_id, { abort, response });
      return response;
    },
    volume: ({ request, context }) =>
      starts.createVolume(request, toContext(context)).then(
        (volume) => ({ volume }),
        (error: unknown) => ({ error: encodeError(error) }),
      ),
  });
}

export function createSchedulerRpc(deps: SchedulerRpcDeps): SchedulerRpc {
  const { members, starts, random, tracer } = deps;
  serve(deps);
  const client = createRpcClient(deps, schedulerProtocol);
  const startClient = createRpcClient(deps, startProtocol);

  const encodeContext = ({ requestId, actor, caller }: CallContext) => ({
    request_id: requestId,
    actor,
    caller,
    traceparent: tracer?.current(),
  });

  /** Does not wait for the time limit when the node dies. */
  const whileUp = async <T>(nodeId: string, what: string, call: (s: AbortSignal) => Promise<T>) => {
    const lost = new AbortController();
    const stopWatch = deps.onNodeLost(nodeId, () => lost.abort(new AppError("peer_unreachable")));
    try {
      return await call(lost.signal);
    } catch (cause) {
      if (wasNeverSent(cause)) throw cause;
      if (!isAppError(cause, "peer_unreachable")) throw cause;
      // Not peer_unreachable, after which another node would be tried.
      throw new AppError("wire_invalid", `node ${nodeId} did not respond, but may have ${what}`, {
        cause,
      });
    } finally {
      stopWatch();
    }
  };

  const startThere: StartOnNode = async (nodeId, request, context, options) => {
    const start_id = random.uuid();
    const cancel = () => void client.call(nodeId, "cancel", { start_id }).catch(() => undefined);
    context.signal?.addEventListener("abort", cancel, { once: true });
    const body = {
      start_id,
      request,
      context: encodeContext(context),
      with_tokens: options.withTokens,
      monitored: options.isMonitored,
    };
    const { sandbox, error } = await whileUp(nodeId, "started the sandbox", (signal) =>
      startClient.call(nodeId, "sandbox", body, { signal }),
    ).finally(() => context.signal?.removeEventListener("abort", cancel));
    if (sandbox === undefined) throw decodeError(nodeId, error);
    return sandbox;
  };

  return {
    load: (nodeId, template_id) =>
      nodeId === members.self
        ? starts.load(template_id)
        : client.call(nodeId, "load", { template_id }),
    start: (nodeId, ...input) =>
      nodeId === members.self ? starts.start(...input) : startThere(nodeId, ...input),
    async createVolume(nodeId, request, context) {
      if (nodeId === members.self) return starts.createVolume(request, context);
      const body = { request, context: encodeContext(context) };
      const { volume, error } = await whileUp(nodeId, "created the volume", (signal) =>
        startClient.call(nodeId, "volume", body, { signal }),
      );
      if (volume === undefined) throw decodeError(nodeId, error);
      return volume;
    },
  };
}
