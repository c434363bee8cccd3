/** Images with common layers in a registry that counts and holds back the requests for them. */
import { randomBytes } from "node:crypto";
import { gzipSync } from "node:zlib";
import { expect } from "vitest";
import { waitFor, type Job, type Row, type TestDaemon } from "./daemon.ts";
import { putImage, reply, type FakeRegistry } from "./fake-registry.ts";
import { sha256Digest } from "./oci-image.ts";
import { TarBuilder } from "./tar-builder.ts";

/** A layer with one file that shares nothing with others. */
export const randomLayer = (bytes = 300_000): Buffer =>
  new TarBuilder().file(randomBytes(8).toString("hex"), randomBytes(bytes)).build();

/** As `putImage` compresses it. */
export const toBlob = (layer: Buffer): Buffer => gzipSync(layer, { level: 0 });

export class ImageFamily {
  readonly registry: FakeRegistry;
  #count = 0;

  constructor(registry: FakeRegistry) {
    this.registry = registry;
  }

  /** @returns the request for an on-demand template of a new image */
  add(layers: readonly Buffer[], more: Row = {}): Row {
    const tag = `v${++this.#count}`;
    putImage(this.registry, layers, { tag });
    return {
      source_image_ref: `${this.registry.host}/family:${tag}`,
      writable_layer_size: "64Mi",
      with_cube_ca: false,
      container_overrides: { resources: { cpu: "1000m", mem: "128Mi" } },
      on_demand: true,
      ...more,
    };
  }

  countRequests(layer: Buffer): number {
    const digest = sha256Digest(toBlob(layer));
    return this.registry.seen.filter(({ path }) => path.endsWith(digest)).length;
  }

  /** Holds back the responses with this layer. @returns the function that sends them */
  holdBack(layer: Buffer): () => void {
    return this.#holdBack(sha256Digest(toBlob(layer)));
  }

  /** Submits the request until its job runs on the node: the random id of a template decides that. */
  async submitAt(node: TestDaemon, nodeId: string, request: Row): Promise<Job> {
    const send = this.#holdBack(`/${String(request["source_image_ref"]).split(":").at(-1)}`);
    for (;;) {
      const job = await node.submit(request);
      const worker = await waitFor(
        "a worker",
        async () => (await node.job(job.job_id))["worked_by"],
      );
      if (worker === nodeId) return (send(), job);
      await node.request("POST", `/v1/jobs/${job.job_id}/cancel`, {});
      await node.ended(job.job_id);
    }
  }

  #holdBack(pathEnd: string): () => void {
    const { registry } = this;
    const waiting: (() => void)[] = [];
    const before = registry.misbehave;
    let isHeld = true;
    registry.misbehave = (request, response, path) => {
      if (!isHeld || !path.endsWith(pathEnd)) return before(request, response, path);
      waiting.push(() => reply(registry, request, response, path));
      return true;
    };
    return () => {
      isHeld = false;
      for (const send of waiting) send();
    };
  }
}

/** Waits until the job has succeeded. @returns its artifact */
export async function awaitArtifact(node: TestDaemon, { job_id }: Job): Promise<Row> {
  const job = await node.ended(job_id);
  expect(job, job.error_message).toMatchObject({ status: "READY" });
  return node.get(`/v1/artifacts/${String(job.artifact_id)}`);
}

export const convert = async (node: TestDaemon, request: Row): Promise<Row> =>
  awaitArtifact(node, await node.submit(request));
