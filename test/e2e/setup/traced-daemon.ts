/** For each test a collector of traces, and a daemon that the test starts. */
import { afterEach, beforeEach } from "vitest";
import { Collector } from "../../support/collector.ts";
import { TestDaemon, type Job } from "../../support/daemon.ts";

export let collector: Collector;
export let daemon: TestDaemon;

/** Registers this setup's hooks in the calling test file. */
export function useTracedDaemon(): void {
  beforeEach(async () => {
    collector = await Collector.start();
  });
  afterEach(async () => {
    await daemon.remove();
    collector.stop();
  });
}

export async function start(env: Record<string, string>, ...flags: string[]): Promise<void> {
  flags.push("--p2p-listen", "/ip4/127.0.0.1/tcp/0");
  daemon = await TestDaemon.make("rootfs", flags, { env });
  await daemon.start();
}

/** Runs a job that ends at once, for lack of its image. */
export async function runJob(traceparent = ""): Promise<Job> {
  const image = `oci:${daemon.dataDir}-none`;
  const response = await daemon.fetch(daemon.url, "/v1/templates/from-image", {
    method: "POST",
    headers: { traceparent, "content-type": "application/json" },
    body: JSON.stringify({ source_image_ref: image, writable_layer_size: "64Mi" }),
  });
  return daemon.ended(((await response.json()) as Job).job_id);
}
