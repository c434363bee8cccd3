/** Opens the tracer, and loads OpenTelemetry's SDK, only if tracing is on. */
import type { OpenTracer } from "../host/tracing/otlp.ts";
import { traceTarget } from "../host/tracing/target.ts";
import type { DaemonDeps } from "./deps.ts";

export async function openTracer(
  { config, version, clock, log: parent }: Pick<DaemonDeps, "config" | "version" | "clock" | "log">,
  environment: NodeJS.ProcessEnv,
): Promise<OpenTracer | undefined> {
  const { target, problem } = traceTarget(config.otlp_endpoint, environment);
  const log = parent.child({ module: "tracing" });
  if (problem !== undefined) log.warn("tracing is off", { reason: problem });
  if (target === undefined) return undefined;
  const { openOtlpTracer } = await import("../host/tracing/otlp.ts");
  try {
    const tracer = openOtlpTracer(target, { nodeId: config.node_id, version, clock, log });
    log.info("tracing is on", { collector: target.url.origin, protocol: target.protocol });
    return tracer;
  } catch (error) {
    log.warn("tracing is off", { err: error });
    return undefined;
  }
}
