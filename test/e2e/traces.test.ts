/** One daemon sends its traces to a collector. */
import { expect, it } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { collector, daemon, runJob, start, useTracedDaemon } from "./setup/traced-daemon.ts";

useTracedDaemon();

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
