/** Opens the tracer, and loads OpenTelemetry's SDK, only if tracing is on. */
import { findProxy, readProxies } from "../../system/outgoing/proxies.ts";
import type { OpenTracer } from "../host/tracing/otlp.ts";
import { traceTarget } from "../host/tracing/target.ts";
import { serverTrustPaths } from "../../images/source/search-paths.ts";
import { TrustStore } from "../../images/source/trust.ts";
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
    // A collector is usually near, so a host's HTTPS_PROXY alone does not apply to it.
    const proxies = config.proxy === "" ? undefined : readProxies(config, environment);
    const tracer = openOtlpTracer(target, {
      nodeId: config.node_id,
      version,
      clock,
      log,
      proxy: findProxy(proxies, target.url),
      authorities: await new TrustStore(serverTrustPaths(environment, config), log).listExtra(),
    });
    log.info("tracing is on", { collector: target.url.origin, protocol: target.protocol });
    return tracer;
  } catch (error) {
    log.warn("tracing is off", { err: error });
    return undefined;
  }
}
