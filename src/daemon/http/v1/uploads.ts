/** Routes for archives that steps of a build copy files from. */
import { z } from "@hono/zod-openapi";
import { AppError, uploadHash } from "../../../domain/index.ts";
import { API_HEADERS, invalidField, json } from "../kit/response.ts";
import { listenerKind, type AppContext, type RouteDeps } from "../kit/ports.ts";
import { param, route, type Route } from "../kit/route.ts";
import { streamBody } from "../kit/upload.ts";

const tag = "templates";
const TAR = "application/x-tar";

/** @throws AppError invalid_request */
function hashIn(c: AppContext): string {
  const parsed = uploadHash.safeParse(param(c, "sha256"));
  if (parsed.success) return parsed.data;
  throw invalidField("/sha256", "must be 64 hexadecimal digits in lower case");
}

/** @throws AppError driver_unsupported where no steps run */
export function requireUploads({ uploads }: Pick<RouteDeps, "uploads">) {
  if (uploads !== undefined) return uploads;
  throw new AppError("driver_unsupported", "this node takes no uploads: it runs no builds");
}

const notFound = (hash: string): AppError =>
  new AppError("upload_not_found", `no node has the upload ${hash}`);

const put = route(
  {
    method: "put",
    path: "/v1/uploads/{sha256}",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Upload a tar archive, plain or compressed, from which steps of a build copy files",
    tag,
    upload: { type: TAR },
    responses: {
      201: {
        description: "the upload, which is deleted after a day without use",
        schema: z.object({ sha256: z.string(), size_bytes: z.number() }),
      },
    },
  },
  async (deps, c) => json(await requireUploads(deps).receive(hashIn(c), streamBody(c)), 201),
);

const get = route(
  {
    method: "get",
    path: "/v1/uploads/{sha256}",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "Whether a node has the upload, so that it need not be sent again",
    tag,
    responses: { 200: { description: "it is there", schema: z.object({ sha256: z.string() }) } },
  },
  async (deps, c) => {
    const hash = hashIn(c);
    const uploads = requireUploads(deps);
    // Other members query only this node's uploads.
    const isOwn = listenerKind(c) === "member";
    const isThere = isOwn ? (await uploads.own(hash)) !== undefined : await uploads.has(hash);
    if (!isThere) throw notFound(hash);
    return json({ sha256: hash });
  },
);

const content = route(
  {
    method: "get",
    path: "/v1/uploads/{sha256}/content",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "The uploaded archive, if it is on this node",
    tag,
    responses: { 200: { description: "the archive", contentType: TAR } },
  },
  async (deps, c) => {
    const hash = hashIn(c);
    const uploads = requireUploads(deps);
    const size = await uploads.own(hash);
    if (size === undefined) throw notFound(hash);
    const headers = { ...API_HEADERS, "content-type": TAR, "content-length": String(size) };
    if (c.req.method === "HEAD") return new Response(null, { headers });
    return new Response(ReadableStream.from(await uploads.read(hash)), { headers });
  },
);

export const uploadRoutes: readonly Route[] = [put, get, content];
