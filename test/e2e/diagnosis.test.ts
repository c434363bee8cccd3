/** Traces and debug bundles of a daemon with real guests. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { Collector } from "../support/collector.ts";
import type { Row, TestDaemon } from "../support/daemon.ts";
import { debugBundle, leaksIn } from "../support/debug-bundle.ts";
import { EnvdCalls } from "../support/envd-calls.ts";
import { guestDaemon } from "../support/guest-daemon.ts";

let dir: string;
let image: string;
let collector: Collector;
let daemon: TestDaemon;

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-diagnosis-"));
  image = (await assembleDemoImage(join(dir, "image"), { text: "hello" })).reference;
  collector = await Collector.start();
  daemon = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"], { env: collector.env });
  await daemon.start();
});

afterAll(async () => {
  await daemon.remove();
  collector.stop();
  await rm(dir, { recursive: true, force: true });
});

async function build(steps: readonly Row[]) {
  const sizes = { cpu: "1000m", memory: "128Mi", writable_layer_size: "64Mi" };
  const request = { ...sizes, stages: [{ image, steps }] };
  const { body } = await daemon.request("POST", "/v1/templates/build", request);
  return daemon.ended(String(body["job_id"]));
}

it("the start of a command is the first response of a sandbox, and of its fork", async () => {
  const { template_id, trace_id } = await build([]);
  await collector.span(trace_id, "snapshot");
  const { body: first } = await daemon.request("POST", "/v1/sandboxes", { template_id });
  const id = String(first["sandbox_id"]);
  const envdToken = String((await daemon.get(`/v1/sandboxes/${id}`))["envd_token"]);
  const calls = new EnvdCalls(daemon.url, { id, envdToken, trafficToken: "" });
  const endless = { process: { cmd: "/bin/sh", args: ["-c", "sleep 3600"] } };
  const stream = calls.stream("process.Process/Start", [endless]);
  expect((await stream.next()).value).toHaveProperty("event.start");
  await collector.span(first["trace_id"], "first answer");
  await stream.return();

  const { body } = await daemon.request("POST", `/v1/sandboxes/${id}/fork`, {});
  const copy = (body["items"] as { sandbox: Row }[])[0]!.sandbox;
  expect(copy["trace_id"]).not.toBe(first["trace_id"]);
  await daemon.cli(["sandbox", "exec", String(copy["sandbox_id"]), "--", "/bin/sh", "-c", ":"]);
  await collector.span(copy["trace_id"], "first answer");
});

it("a bundle holds nothing that a failed step has printed", async () => {
  const secrets = {
    argument: "value-of-argument",
    derived: "of-argument!",
    word: "written-inline",
  };
  const script = `echo $KEY \${KEY#value-}! ${secrets.word}; exit 3`;
  const { job_id, error_message } = await build([
    { type: "arguments", values: [["KEY", secrets.argument]] },
    { type: "run", words: ["/bin/sh", "-c", script] },
  ]);
  expect(error_message).toContain(Object.values(secrets).join(" "));
  await daemon.says(secrets.word);
  await writeFile(join(dir, "log"), daemon.output);
  const flags = ["--data-dir", daemon.dataDir, "--log", join(dir, "log")];
  const files = await debugBundle(flags);
  expect(leaksIn(files, secrets)).toEqual([]);
  expect(files[`jobs/${job_id}.log`]).toMatch(/step 2: the command ended .*3/);
  expect(leaksIn(await debugBundle([...flags, "--guest-output"]), secrets)).toEqual([
    `derived in jobs/${job_id}.log`,
    `word in jobs/${job_id}.log`,
  ]);
});
