import { expect, test } from "vitest";
import { collectGarbage } from "../../../../support/collect-garbage.ts";
import { httpFixture } from "../../../../support/http-app.ts";

test("a response that was stored for its key keeps its body through a garbage collection", async () => {
  const { app } = httpFixture();
  const post = async () =>
    app.fetch(
      new Request("http://localhost/v1/templates/from-image", {
        method: "POST",
        headers: { host: "localhost", "content-type": "application/json", "idempotency-key": "k" },
        body: JSON.stringify({ source_image_ref: "oci:/images/web:1", writable_layer_size: "1Gi" }),
      }),
    );
  const first = await post();
  await collectGarbage();
  const job = (await first.json()) as { job_id: string };
  expect([first.status, first.headers.get("location")]).toEqual([202, `/v1/jobs/${job.job_id}`]);
  expect(await (await post()).json()).toEqual(job);
});
