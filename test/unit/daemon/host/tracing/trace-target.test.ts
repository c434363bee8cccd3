import { expect, test } from "vitest";
import { traceTarget } from "../../../../../src/daemon/host/tracing/target.ts";

const ALL = { OTEL_EXPORTER_OTLP_ENDPOINT: "http://all:4318" };

test.each([
  ["", ALL, "http://all:4318/v1/traces"],
  ["", { OTEL_EXPORTER_OTLP_ENDPOINT: "https://all/otlp/\r" }, "https://all/otlp/v1/traces"],
  ["", { ...ALL, OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: "http://own/in" }, "http://own/in"],
  ["http://[::1]:4318", ALL, "http://[::1]:4318/v1/traces"],
  ["http://key/v1/traces", {}, "http://key/v1/traces"],
])("otlp_endpoint = %j with %j sends to %s", (key, environment, url) => {
  expect(traceTarget(key, environment).target?.url.href).toBe(url);
});

test.each([
  ["", {}],
  ["", { OTEL_TRACES_EXPORTER: "otlp" }],
  ["off", ALL],
  ["http://key", { OTEL_SDK_DISABLED: "TRUE" }],
  ["", { ...ALL, OTEL_TRACES_EXPORTER: "none" }],
])("otlp_endpoint = %j with %j leaves tracing off", (key, environment) => {
  expect(traceTarget(key, environment)).toEqual({});
});

test.each([
  ["OTEL_EXPORTER_OTLP_ENDPOINT", "collector:4318"],
  ["OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "grpc"],
  ["OTEL_TRACES_EXPORTER", "zipkin"],
])("%s=%s is named as the reason why tracing is off", (name, value) => {
  const problem = expect.stringContaining(`${name} must be`);
  expect(traceTarget("", { ...ALL, [name]: value })).toEqual({ problem });
});
