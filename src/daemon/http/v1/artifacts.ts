/** Routes for artifacts and their bytes, with ranges, conditions and download tokens. */
import { z } from "@hono/zod-openapi";
import {
  AppError,
  errorText,
  reaches,
  spdxDocument,
  type ArtifactInfo,
  type LogFields,
} from "../../../domain/index.ts";
import { API_HEADERS, json } from "../kit/response.ts";
import { equalSecrets } from "../middleware/auth.ts";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { evaluateRange } from "../kit/range.ts";
import { flag, param, route, type Route } from "../kit/route.ts";
import { Artifact, Packages, pageSchema, pageQuery } from "./schemas.ts";

const tag = "artifacts";

const list = route(
  {
    method: "get",
    path: "/v1/artifacts",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "Root filesystem artifacts, ordered by id: all of them, or one page",
    tag,
    query: z.strictObject(pageQuery),
    responses: { 200: { description: "the artifacts", schema: pageSchema(Artifact) } },
  },
  ({ services }, _c, { query }) => json(services.artifacts.list(query)),
);

const info = route(
  {
    method: "get",
    path: "/v1/artifacts/{id}",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "One artifact",
    tag,
    query: z.strictObject({ include_token: flag.optional() }),
    responses: {
      200: {
        description:
          "the artifact; with include_token=true also its download_token, if the caller may make changes",
        schema: Artifact.extend({ download_token: z.string().optional() }),
      },
    },
  },
  async ({ services }, c, { query }) => {
    const found = services.artifacts.get(param(c));
    const provenance_status = await services.artifacts.provenanceStatus(found.artifact_id);
    const artifact = { ...found, provenance_status };
    if (query.include_token !== true) return json(artifact);
    if (!reaches(c.get("caller").role, "write")) {
      throw new AppError("forbidden", "the download token is only shown with the role write");
    }
    const download_token = services.artifacts.downloadToken(artifact.artifact_id);
    return json({ ...artifact, download_token });
  },
);

const packages = route(
  {
    method: "get",
    path: "/v1/artifacts/{id}/packages",
    role: "read",
    target: "local",
    ownership: "none",
    summary: "The packages in the artifact, as an SPDX 2.3 document",
    tag,
    responses: { 200: { description: "the document", schema: Packages } },
  },
  async ({ services }, c) => {
    const artifact = services.artifacts.get(param(c));
    return json(spdxDocument(await services.artifacts.packages(artifact.artifact_id), artifact));
  },
);

/**
 * Returns the token for opening the artifact. Callers with the role write need none.
 * @throws AppError artifact_token_invalid
 */
function authorizeDownload(
  deps: RouteDeps,
  c: AppContext,
  id: string,
  query: string | undefined,
): string {
  const expected = deps.services.artifacts.downloadToken(id);
  const given = query ?? c.req.header("x-cube-artifact-token");
  const isAllowed = reaches(c.get("caller").role, "write");
  if (given === undefined && isAllowed) return expected;
  if (expected !== "" && !equalSecrets(given ?? "", expected)) {
    throw new AppError("artifact_token_invalid", `the token for artifact ${id} is not valid`);
  }
  return expected;
}

/**
 * An error in the middle of a stream can no longer get an error response, so the connection is
 * closed instead.
 */
function bodyStream(
  body: AsyncIterable<Uint8Array>,
  lengthBytes: number,
  onError: (error: unknown) => void,
): ReadableStream<Uint8Array> {
  const iterator = body[Symbol.asyncIterator]();
  let sent = 0;
  return new ReadableStream<Uint8Array>({
    async pull(controller) {
      try {
        const next = await iterator.next();
        if (next.done !== true) {
          sent += next.value.byteLength;
          return controller.enqueue(next.value);
        }
        // With fewer bytes than announced, the reader would wait for the rest.
        if (sent !== lengthBytes)
          throw new AppError("artifact_corrupt", "the file is shorter than recorded");
        controller.close();
      } catch (error) {
        onError(error);
        controller.close();
      }
    },
    async cancel() {
      await iterator.return?.();
    },
  });
}

const contentHeaders = (artifact: ArtifactInfo): Record<string, string> => ({
  ...API_HEADERS,
  "content-type": "application/octet-stream",
  "cache-control": "private, no-cache",
  "accept-ranges": "bytes",
  etag: `"${artifact.digest}"`,
  "x-cube-artifact-id": artifact.artifact_id,
});

/** Sends the bytes of an artifact, or a range of them. */
export async function sendArtifact(
  deps: RouteDeps,
  c: AppContext,
  { id: wanted, token }: { readonly id: string; readonly token: string | undefined },
): Promise<Response> {
  const artifact = deps.services.artifacts.get(wanted);
  const id = artifact.artifact_id;
  const secret = authorizeDownload(deps, c, id, token);
  if (artifact.status !== "READY" && artifact.status !== "CLEANUP_PENDING") {
    throw new AppError("artifact_not_ready", `artifact ${id} is ${artifact.status}`);
  }
  const headers = contentHeaders(artifact);
  const size = artifact.ext4_size_bytes;
  const choice = evaluateRange(size, headers["etag"] ?? "", (name) => c.req.header(name));
  if (choice.kind === "unchanged") return new Response(null, { status: 304, headers });
  if (choice.kind === "unsatisfiable") {
    throw new AppError("range_not_satisfiable", `artifact ${id} has ${size} bytes`, {
      meta: { size_bytes: size },
    });
  }
  const range = choice.kind === "range" ? choice.range : undefined;
  const length = range === undefined ? size : range.end - range.start + 1;
  headers["content-length"] = String(length);
  if (range !== undefined) headers["content-range"] = `bytes ${range.start}-${range.end}/${size}`;
  const status = range === undefined ? 200 : 206;
  if (c.req.method === "HEAD") return new Response(null, { status, headers });
  const { body } = await deps.services.artifacts.open(id, secret, range);
  const fields: LogFields = { request_id: c.get("requestId"), artifact_id: id };
  const stream = bodyStream(body, length, (error) => {
    deps.log.error("an artifact download was aborted", { ...fields, error: errorText(error) });
    c.env?.outgoing?.destroy();
  });
  return new Response(stream, { status, headers });
}

const content = route(
  {
    method: "get",
    path: "/v1/artifacts/{id}/content",
    // The handler requires the artifact's download token, or the role write.
    role: "open",
    target: "artifact",
    ownership: "none",
    summary: "The artifact's bytes. Supports HEAD, one byte range and conditions on the ETag",
    tag,
    query: z.strictObject({ token: z.string().max(256).optional() }),
    headers: {
      "X-Cube-Artifact-Token": "the download token, instead of the token parameter",
      Range: "one range of bytes",
    },
    responses: {
      200: { description: "all bytes", contentType: "application/octet-stream" },
      206: { description: "the requested bytes", contentType: "application/octet-stream" },
      304: { description: "the caller has the current bytes" },
    },
  },
  (deps, c, { query }) => sendArtifact(deps, c, { id: param(c), token: query.token }),
);

export const artifactRoutes: readonly Route[] = [list, info, packages, content];
