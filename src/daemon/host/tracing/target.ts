/** Decides from `otlp_endpoint` and the OTEL variables whether traces are sent, and where. */

export interface TraceTarget {
  /** May contain a password: show only its origin. */
  readonly url: URL;
  readonly protocol: "http/protobuf" | "http/json";
}

const PATH = "/v1/traces";

export const isHttpUrl = (text: string): boolean =>
  /^https?:\/\//i.test(text) && URL.canParse(text);

/**
 * Returns neither target nor problem when tracing is off. A problem does not stop the daemon,
 * because the variables may be meant for other programs of the host.
 */
export function traceTarget(
  configured: string,
  environment: Readonly<Record<string, string | undefined>>,
): { readonly target?: TraceTarget; readonly problem?: string } {
  const read = (name: string) => environment[name]?.trim() ?? "";
  const findVariable = (setting: string) => {
    const ofTraces = `OTEL_EXPORTER_OTLP_TRACES_${setting}`;
    return read(ofTraces) === "" ? `OTEL_EXPORTER_OTLP_${setting}` : ofTraces;
  };
  const exporters = (read("OTEL_TRACES_EXPORTER").toLowerCase() || "otlp").split(/\s*,\s*/);
  const isDisabled = read("OTEL_SDK_DISABLED").toLowerCase() === "true";
  const source = configured === "" ? findVariable("ENDPOINT") : "otlp_endpoint";
  const endpoint = configured || read(source);
  if (endpoint === "" || configured === "off" || isDisabled || exporters[0] === "none") return {};
  if (!exporters.includes("otlp")) return { problem: "OTEL_TRACES_EXPORTER must be otlp or none" };
  if (!isHttpUrl(endpoint)) {
    return { problem: `${source} must be a URL such as http://127.0.0.1:4318` };
  }
  const protocol = read(findVariable("PROTOCOL")).toLowerCase() || "http/protobuf";
  if (protocol !== "http/protobuf" && protocol !== "http/json") {
    const port = "with the collector's port for HTTP, usually 4318";
    return { problem: `${findVariable("PROTOCOL")} must be http/protobuf or http/json, ${port}` };
  }
  const url = new URL(endpoint);
  if (source !== "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") {
    const base = url.pathname.replace(/\/$/, "");
    url.pathname = base.endsWith(PATH) ? base : base + PATH;
  }
  return { target: { url, protocol } };
}
