/**
 * Implements the `Tracer` port with OpenTelemetry's SDK, whose exporters read their `OTEL_*`
 * variables themselves. Import this file only when tracing is on.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { readFile } from "node:fs/promises";
import { createSecureContext, rootCertificates } from "node:tls";
import { ROOT_CONTEXT, SpanKind, SpanStatusCode, TraceFlags, trace } from "@opentelemetry/api";
import { ExportResultCode, getStringFromEnv, parseTraceParent } from "@opentelemetry/core";
import { OTLPTraceExporter as JsonExporter } from "@opentelemetry/exporter-trace-otlp-http";
import { OTLPTraceExporter as ProtobufExporter } from "@opentelemetry/exporter-trace-otlp-proto";
import {
  detectResources,
  resourceAttributesEnvDetector,
  resourceFromAttributes,
  serviceNameEnvDetector,
} from "@opentelemetry/resources";
import {
  AlwaysOnSampler,
  BatchSpanProcessor,
  TracerProvider,
  type SpanExporter,
} from "@opentelemetry/sdk-trace";
import {
  withTimeLimit,
  type Clock,
  type Log,
  type SpanAttributes,
  type Tracer,
} from "../../../domain/index.ts";
import type { NamedProxy } from "../../../system/outgoing/proxies.ts";
import { createProxyAgent } from "../../../system/outgoing/proxy-clients.ts";
import { AUTHORITY_ADVICE, AUTHORITY_ERRORS, errorCode } from "../../../system/tls-failures.ts";
import { readBatchOptions, readSampler } from "./sdk-variables.ts";
import type { TraceTarget } from "./target.ts";

const NAME = "templatecenter";
/** Longest time by which a collector can delay the daemon's exit. */
const LAST_EXPORT_MS = 2_000;
const CONNECT_MS = 10_000;

interface OtlpDeps {
  readonly nodeId: string;
  readonly version: string;
  readonly clock: Clock;
  readonly log: Log;
  readonly proxy?: NamedProxy | undefined;
  /** Those that the node trusts besides the authorities of Node.js. */
  readonly authorities?: readonly string[];
}

export interface OpenTracer extends Tracer {
  /** Sends the remaining spans, or drops them. Never rejects. */
  close(): Promise<void>;
}

/** The SDK reads the variables for certificates only for an agent of its own. */
async function openAgent(protocol: string, { proxy, authorities = [], log }: OtlpDeps) {
  const [ca, cert, key] = await Promise.all(
    ["CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"].map(async (name) => {
      const path =
        getStringFromEnv(`OTEL_EXPORTER_OTLP_TRACES_${name}`) ??
        getStringFromEnv(`OTEL_EXPORTER_OTLP_${name}`);
      if (path === undefined) return undefined;
      return readFile(path).catch(() => {
        log.warn("a certificate or key for the collector cannot be read", { path });
        return undefined;
      });
    }),
  );
  const trusted = ca ?? [...rootCertificates, ...authorities];
  const mayUseTls = protocol === "https:" || proxy !== undefined;
  const secureContext = mayUseTls ? createSecureContext({ ca: trusted, cert, key }) : undefined;
  return createProxyAgent(proxy, protocol, CONNECT_MS, { keepAlive: true, secureContext });
}

/** Creates an exporter that logs when the collector stops taking spans, and when it is back. */
function createExporter({ url, protocol }: TraceTarget, deps: OtlpDeps): SpanExporter {
  const { log } = deps;
  const Exporter = protocol === "http/json" ? JsonExporter : ProtobufExporter;
  const exporter = new Exporter({
    url: url.href,
    httpAgentOptions: () => openAgent(url.protocol, deps),
  });
  const collector = url.origin;
  let isFailing = false;
  return {
    export: (spans, done) =>
      exporter.export(spans, (result) => {
        const hasFailed = result.code !== ExportResultCode.SUCCESS;
        if (hasFailed && !isFailing) {
          const { code, message }: { code?: unknown; message?: string } = result.error ?? {};
          const isUnknown = AUTHORITY_ERRORS.test(errorCode(result.error));
          const reason = isUnknown ? `${message ?? ""}: ${AUTHORITY_ADVICE}` : message;
          const fields = { collector, code, reason };
          log.warn("spans are dropped until the collector takes them again", fields);
        }
        if (isFailing && !hasFailed) log.info("the collector takes spans again", { collector });
        isFailing = hasFailed;
        done(result);
      }),
    shutdown: () => exporter.shutdown(),
  };
}

function below(parent: string | undefined) {
  const found = parseTraceParent(parent ?? "");
  return found === null ? ROOT_CONTEXT : trace.setSpanContext(ROOT_CONTEXT, found);
}

const formatTraceparent = (ids: { traceId: string; spanId: string; traceFlags: number }): string =>
  `00-${ids.traceId}-${ids.spanId}-0${ids.traceFlags & TraceFlags.SAMPLED}`;

const prefixed = (attributes: SpanAttributes) =>
  Object.fromEntries(
    Object.entries(attributes).map(([name, value]) => [
      name.includes(".") ? name : `${NAME}.${name}`,
      value,
    ]),
  );

export function openOtlpTracer(target: TraceTarget, deps: OtlpDeps): OpenTracer {
  const { nodeId, version, clock } = deps;
  // The SDK cannot end a span that another process began. One provider therefore only makes ids
  // and samples, and a second one records spans under the ids that it is given.
  const sampling = new TracerProvider({ sampler: readSampler() }).getTracer(NAME);
  let given = { traceId: "", spanId: "" };
  const own = { "service.name": NAME, "service.version": version, "service.instance.id": nodeId };
  const detected = detectResources({
    detectors: [resourceAttributesEnvDetector, serviceNameEnvDetector],
  });
  const provider = new TracerProvider({
    resource: resourceFromAttributes(own).merge(detected),
    sampler: new AlwaysOnSampler(),
    idGenerator: { generateTraceId: () => given.traceId, generateSpanId: () => given.spanId },
    spanProcessors: [
      new BatchSpanProcessor({ exporter: createExporter(target, deps), ...readBatchOptions() }),
    ],
  });
  const recording = provider.getTracer(NAME, version);
  const current = new AsyncLocalStorage<{ span: string | undefined }>();
  return {
    now: () => clock.now(),
    begin(parent) {
      const above = below(parent);
      const span = formatTraceparent(sampling.startSpan("", {}, above).spanContext());
      const valid = trace.getSpanContext(above);
      return valid === undefined ? { span } : { span, parent: formatTraceparent(valid) };
    },
    record(context, { name, startMs, endMs = clock.now(), attributes, errorCode, isRequest }) {
      const ids = parseTraceParent(context.span);
      if (ids === null || (ids.traceFlags & TraceFlags.SAMPLED) === 0) return;
      // Times may come from another member's record, and one bad span would spoil its batch.
      if (!(startMs >= 0 && endMs >= 0)) return;
      given = ids;
      const options = {
        kind: isRequest === true ? SpanKind.SERVER : SpanKind.INTERNAL,
        startTime: new Date(startMs),
        attributes: prefixed({ node_id: nodeId, "error.type": errorCode, ...attributes }),
      };
      const span = recording.startSpan(name, options, below(context.parent));
      if (errorCode !== undefined) span.setStatus({ code: SpanStatusCode.ERROR });
      span.end(new Date(Math.max(startMs, endMs)));
    },
    async within({ span }, work) {
      const store: { span: string | undefined } = { span };
      try {
        return await current.run(store, work);
      } finally {
        // Timers and connections that the work has opened keep the store, and do other work later.
        store.span = undefined;
      }
    },
    current: () => current.getStore()?.span,
    close: () =>
      withTimeLimit(provider.shutdown(), { clock, ms: LAST_EXPORT_MS }).catch(() => undefined),
  };
}
