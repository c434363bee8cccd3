/** Reads OpenTelemetry's standard variables for sampling and batches, which its SDK leaves to us. */
import { getNumberFromEnv, getStringFromEnv } from "@opentelemetry/core";
import {
  AlwaysOffSampler,
  AlwaysOnSampler,
  ParentBasedSampler,
  TraceIdRatioBasedSampler,
  type Sampler,
} from "@opentelemetry/sdk-trace";

/** A killed daemon loses the spans of this interval. The SDK's default is five times as long. */
const BATCH_MS = 1_000;

function readRatioSampler(): Sampler {
  const ratio = getNumberFromEnv("OTEL_TRACES_SAMPLER_ARG") ?? 1;
  return new TraceIdRatioBasedSampler(ratio >= 0 && ratio <= 1 ? ratio : 1);
}

/** As the specification demands, an invalid value counts as unset. */
export function readSampler(): Sampler {
  switch (getStringFromEnv("OTEL_TRACES_SAMPLER")?.trim().toLowerCase() ?? "") {
    case "always_on":
      return new AlwaysOnSampler();
    case "always_off":
      return new AlwaysOffSampler();
    case "traceidratio":
      return readRatioSampler();
    case "parentbased_always_off":
      return new ParentBasedSampler({ root: new AlwaysOffSampler() });
    case "parentbased_traceidratio":
      return new ParentBasedSampler({ root: readRatioSampler() });
    default:
      return new ParentBasedSampler({ root: new AlwaysOnSampler() });
  }
}

export const readBatchOptions = () => ({
  scheduledDelayMillis: getNumberFromEnv("OTEL_BSP_SCHEDULE_DELAY") ?? BATCH_MS,
  exportTimeoutMillis: getNumberFromEnv("OTEL_BSP_EXPORT_TIMEOUT"),
  maxQueueSize: getNumberFromEnv("OTEL_BSP_MAX_QUEUE_SIZE"),
  maxExportBatchSize: getNumberFromEnv("OTEL_BSP_MAX_EXPORT_BATCH_SIZE"),
});
