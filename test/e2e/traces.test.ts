/** One daemon, with tracing off, sampled, or sent to a collector that fails. */
import { afterEach, beforeEach, expect, it } from "vitest";
import { Collector } from "../support/collector.ts";
import { TestDaemon, waitFor, type Job } from "../support/daemon.ts";
import { longTest } from "../support/long.ts";

const TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";
let collector: Collector;
let daemon: TestDaemon;

beforeEach(async () => {
  collector = await Collector.start();
});
afterEach(async () => {
  await daemon.remove();
  collector.stop();
});

async function start(env: Record<string, string>, ...flags: string[]): Promise<void> {
  flags.push("--p2p-listen", "/ip4/127.0.0.1/tcp/0");
  daemon = await TestDaemon.make("rootfs", flags, { env });
  await daemon.start();
}

/** Runs a job that ends at once, for lack of its image. */
async function runJob(traceparent = ""): Promise<Job> {
  const image = `oci:${daemon.dataDir}-none`;
  const response = await daemon.fetch(daemon.url, "/v1/templates/from-image", {
    method: "POST",
    headers: { traceparent, "content-type": "application/json" },
    body: JSON.stringify({ source_image_ref: image, writable_layer_size: "64Mi" }),
  });
  return daemon.ended(((await response.json()) as Job).job_id);
}

longTest(
  "a daemon runs without traces when the host's variables ask for gRPC, and says so",
  async () => {
    await start({ ...collector.env, OTEL_EXPORTER_OTLP_PROTOCOL: "grpc" });
    await daemon.says("OTEL_EXPORTER_OTLP_PROTOCOL must be http/protobuf or http/json");
    expect(await runJob(`00-${TRACE}-00f067aa0ba902b7-01`)).not.toHaveProperty("trace_id");
    await daemon.stop();
    expect(collector.requests).toEqual([]);
  },
);

it("a daemon sends protobuf with the given headers, at the latest when it stops", async () => {
  const env = { OTEL_EXPORTER_OTLP_HEADERS: "x-key=a%20b", OTEL_BSP_SCHEDULE_DELAY: "3600000" };
  await start(env, "--otlp-endpoint", collector.url);
  const job = await runJob("not a traceparent");
  await daemon.stop();
  const { path, headers, body } = await waitFor("spans", () => collector.requests[0], 30_000);
  expect(path).toBe("/v1/traces");
  expect(headers).toMatchObject({ "content-type": "application/x-protobuf", "x-key": "a b" });
  expect(body.toString("hex")).toContain(job["trace_id"]);
});

longTest("a daemon follows the sampler and the caller's decision", async () => {
  const sampler = { OTEL_TRACES_SAMPLER: "parentbased_always_off", OTEL_SERVICE_NAME: "fleet" };
  await start({ ...collector.env, ...sampler });
  expect(await runJob()).not.toHaveProperty("trace_id");
  expect(await runJob(`00-${"1".repeat(32)}-00f067aa0ba902b7-00`)).not.toHaveProperty("trace_id");
  await runJob(`00-${TRACE}-00f067aa0ba902b7-01`);
  expect((await collector.span(TRACE, "job CREATE")).attributes["service.name"]).toBe("fleet");
  expect(collector.spans.filter(({ traceId }) => traceId !== TRACE)).toEqual([]);
});

longTest(
  "a daemon works and stops while its collector refuses, cuts connections or hangs",
  async () => {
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
  },
);
