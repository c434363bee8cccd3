/** Routes for archives that steps of a build copy files from. */
import { z } from "@hono/zod-openapi";
import {
  AppError,
  qualifiedName,
  uploadHash,
  uploadListSchema,
  invalidField,
} from "../../../domain/index.ts";
import { type ReceiveOptions, projectUploadName } from "../../control/builds/uploads.ts";
import { API_HEADERS, json } from "../kit/response.ts";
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

/** @throws AppError driver_unsupported where no steps run */
function requireCluster(deps: Pick<RouteDeps, "uploads">) {
  const { cluster } = requireUploads(deps);
  if (cluster !== undefined) return cluster;
  throw new AppError("driver_unsupported", "this node cannot list or delete uploads");
}

/** The most that is read and dropped of a refused upload. Then the connection is closed. */
const MAX_DISCARDED_BYTES = 256 * 1024 ** 2;

/**
 * Stores the request's body. After a refusal it reads the rest, because many clients look at the
 * response only when they have sent everything, and would report a broken connection.
 */
export async function receiveUpload(
  deps: Pick<RouteDeps, "uploads">,
  c: AppContext,
  name: string,
  options: ReceiveOptions = {},
) {
  const uploads = requireUploads(deps);
  const announcedBytes = Number(c.req.header("content-length") ?? 0) || 0;
  const chunks = streamBody(c)[Symbol.asyncIterator]();
  // Without `return`, a loop that ends early leaves the body open.
  const body = { [Symbol.asyncIterator]: () => ({ next: () => chunks.next() }) };
  try {
    return await uploads.receive(name, body, { ...options, announcedBytes });
  } catch (error) {
    let left = announcedBytes > MAX_DISCARDED_BYTES ? 0 : MAX_DISCARDED_BYTES;
    while (left > 0) {
      const next = await chunks.next().catch(() => undefined);
      left = next === undefined || next.done === true ? 0 : left - next.value.length;
    }
    throw error;
  } finally {
    await chunks.return?.();
  }
}

const projectQuery = (description: string) =>
  z.strictObject({ project: z.string().min(1).max(256).optional().describe(description) });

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
  async (deps, c) => json(await receiveUpload(deps, c, hashIn(c)), 201),
);

const list = route(
  {
    method: "get",
    path: "/v1/uploads",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "The uploads on all nodes",
    tag,
    query: projectQuery("only the uploads of this project"),
    responses: { 200: { description: "the uploads", schema: uploadListSchema } },
  },
  async (deps, _c, { query }) => json(await requireCluster(deps).list(query.project)),
);

const remove = route(
  {
    method: "delete",
    path: "/v1/uploads/{sha256}",
    role: "write",
    target: "local",
    ownership: "none",
    summary: "Delete an upload on all nodes, unless an active build needs it",
    tag,
    query: projectQuery("the project that owns the upload; default: the token's project"),
    responses: {
      200: {
        description:
          "the upload was deleted; a node that did not respond deletes its copy within a day",
        schema: uploadListSchema.pick({ unanswered: true }),
      },
    },
  },
  async (deps, c, { query }) => {
    const hash = hashIn(c);
    // The uploads that a project's token sees translate its names by themselves.
    const project = query.project === c.get("caller").project ? undefined : query.project;
    const id = projectUploadName(project, hash);
    return json(await requireCluster(deps).delete(id, qualifiedName(project, hash)));
  },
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
    responses: {
      200: { description: "the upload exists", schema: z.object({ sha256: z.string() }) },
    },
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

export const uploadRoutes: readonly Route[] = [put, list, get, content, remove];
