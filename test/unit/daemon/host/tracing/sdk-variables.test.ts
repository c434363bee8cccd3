import { expect, test, vi } from "vitest";
import {
  readBatchOptions,
  readSampler,
} from "../../../../../src/daemon/host/tracing/sdk-variables.ts";

test.each([
  ["", "", /^ParentBased\{root=AlwaysOnSampler,/],
  ["jaeger_remote", "", /^ParentBased\{root=AlwaysOnSampler,/],
  ["always_on", "", /^AlwaysOnSampler$/],
  ["ALWAYS_OFF\r", "", /^AlwaysOffSampler$/],
  ["traceidratio", "0.25", /^TraceIdRatioBased\{0\.25\}$/],
  ["traceidratio", "-1", /^TraceIdRatioBased\{1\}$/],
  ["traceidratio", "half", /^TraceIdRatioBased\{1\}$/],
  ["parentbased_always_off", "", /^ParentBased\{root=AlwaysOffSampler,/],
  ["parentbased_traceidratio", "0", /^ParentBased\{root=TraceIdRatioBased\{0\},/],
])("the sampler %j with the argument %j is %s", (name, argument, description) => {
  vi.stubEnv("OTEL_TRACES_SAMPLER", name);
  vi.stubEnv("OTEL_TRACES_SAMPLER_ARG", argument);
  expect(readSampler().toString()).toMatch(description);
});

test("batches follow their variables, and are sent each second by default", () => {
  expect(readBatchOptions()).toEqual({ scheduledDelayMillis: 1_000 });
  vi.stubEnv("OTEL_BSP_SCHEDULE_DELAY", "20");
  vi.stubEnv("OTEL_BSP_EXPORT_TIMEOUT", "30");
  vi.stubEnv("OTEL_BSP_MAX_QUEUE_SIZE", "50");
  vi.stubEnv("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "40");
  expect(readBatchOptions()).toEqual({
    scheduledDelayMillis: 20,
    exportTimeoutMillis: 30,
    maxQueueSize: 50,
    maxExportBatchSize: 40,
  });
});
