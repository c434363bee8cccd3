/** Routes of the optional S3 bucket. */
import { z } from "@hono/zod-openapi";
import { AppError, NO_BUCKET } from "../../../domain/index.ts";
import { json } from "../kit/response.ts";
import { flag, param, route, type Route } from "../kit/route.ts";
import { BucketView } from "./schemas.ts";

const tag = "backups";

const status = route(
  {
    method: "get",
    path: "/v1/bucket",
    role: "admin",
    target: "local",
    ownership: "none",
    summary: "Show whether the S3 bucket works, and what it does not have yet",
    tag,
    responses: { 200: { description: "the bucket's state", schema: BucketView } },
  },
  async ({ bucket }) => json((await bucket?.status()) ?? NO_BUCKET),
);

const release = route(
  {
    method: "delete",
    path: "/v1/bucket/clusters/{id}",
    role: "admin",
    target: "local",
    ownership: "none",
    summary:
      "Release the bucket's data that only another cluster, such as a lost cluster, has " +
      "used, so that it is deleted",
    tag,
    query: z.strictObject({
      accept_data_loss: flag
        .optional()
        .describe("releases the data even while this cluster has pending uploads"),
    }),
    responses: { 200: { description: "the bucket's state afterwards", schema: BucketView } },
  },
  async ({ bucket }, c, { query }) => {
    if (bucket === undefined) throw new AppError("not_found", "this node has no bucket_url");
    await bucket.release(param(c), {
      acceptDataLoss: query.accept_data_loss === true,
    });
    return json(await bucket.status());
  },
);

export const bucketRoutes: readonly Route[] = [status, release];
