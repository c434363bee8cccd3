/** One daemon, with tracing off, sampled, or sent to a collector that fails. */
import { expect, it } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { collector, daemon, runJob, start, useTracedDaemon } from "./setup/traced-daemon.ts";

const TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";

useTracedDaemon();

it("a daemon runs without traces when the host's variables ask for gRPC, and says so", async () => {
  await start({ ...collector.env, OTEL_EXPORTER_OTLP_PROTOCOL: "grpc" });
  await daemon.says("OTEL_EXPORTER_OTLP_PROTOCOL must be http/protobuf or http/json");
  expect(await runJob(`00-${TRACE}-00f067aa0ba902b7-01`)).not.toHaveProperty("trace_id");
  await daemon.stop();
  expect(collector.requests).toEqual([]);
});

it("a daemon follows the sampler and the caller's decision", async () => {
  const sampler = { OTEL_TRACES_SAMPLER: "parentbased_always_off", OTEL_SERVICE_NAME: "fleet" };
  await start({ ...collector.env, ...sampler });
  expect(await runJob()).not.toHaveProperty("trace_id");
  expect(await runJob(`00-${"1".repeat(32)}-00f067aa0ba902b7-00`)).not.toHaveProperty("trace_id");
  await runJob(`00-${TRACE}-00f067aa0ba902b7-01`);
  expect((await collector.span(TRACE, "job CREATE")).attributes["service.name"]).toBe("fleet");
  expect(collector.spans.filter(({ traceId }) => traceId !== TRACE)).toEqual([]);
});

it("a daemon works and stops while its collector refuses, cuts connections or hangs", async () => {
  const longTimeouts = {
    OTEL_EXPORTER_OTLP_TIMEOUT: "3600000",
    OTEL_BSP_EXPORT_TIMEOUT: "3600000",
  };
  await start({ ...collector.env, ...longTimeouts });
  collector.manner = 401;
  await runJob();
  await daemon.says("spans are dropped until the collector takes them again");
  collector.manner = 200;
  await collector.span((await runJob())["trace_id"], "job CREATE");
  await daemon.says("the collector takes spans again");
  expect(daemon.output.match(/spans are dropped/g)).toHaveLength(1);
  for (const manner of ["cut", "hang"] as const) {
    collector.manner = manner;
    const before = collector.requests.length;
    await runJob();
    await waitFor("an export", () => collector.requests.length > before);
  }
  expect((await daemon.stop()).code).toBe(0);
});
