/** An image registry in the test's own process that misbehaves on demand. */
import { createServer } from "node:http";
import type { IncomingMessage, ServerResponse } from "node:http";
import { createServer as createSecureServer, type ServerOptions } from "node:https";
import { gzipSync } from "node:zlib";
import { sha256Digest } from "./oci-image.ts";

export type Handler = (request: IncomingMessage, response: ServerResponse, path: string) => boolean;

export interface FakeRegistry {
  readonly host: string;
  readonly blobs: Map<string, Buffer>;
  readonly manifests: Map<string, { bytes: Buffer; type: string }>;
  /** Path, range and authorization of every request, in order. */
  readonly seen: { path: string; range?: string; authorization?: string }[];
  /** Called before the normal response; returns true if it has handled the request itself. */
  misbehave: Handler;
  stop(): Promise<void>;
}

const MANIFEST = "application/vnd.oci.image.manifest.v1+json";

/** @param tls certificate and key; without them the registry speaks plain HTTP */
export async function startFakeRegistry(tls?: ServerOptions): Promise<FakeRegistry> {
  const blobs: FakeRegistry["blobs"] = new Map();
  const manifests: FakeRegistry["manifests"] = new Map();
  const seen: FakeRegistry["seen"] = [];
  const listener = (request: IncomingMessage, response: ServerResponse) => {
    const path = request.url ?? "";
    const { range, authorization } = request.headers;
    seen.push({ path, ...(range && { range }), ...(authorization && { authorization }) });
    if (registry.misbehave(request, response, path)) return;
    reply(registry, request, response, path);
  };
  const server = tls === undefined ? createServer(listener) : createSecureServer(tls, listener);
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const address = server.address();
  if (address === null || typeof address === "string") throw new Error("no port");
  const registry: FakeRegistry = {
    host: `127.0.0.1:${address.port}`,
    blobs,
    manifests,
    seen,
    misbehave: () => false,
    stop: async () => {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  };
  return registry;
}

export function reply(
  { blobs, manifests }: FakeRegistry,
  request: IncomingMessage,
  response: ServerResponse,
  path: string,
): void {
  if (path === "/v2/") return void response.end("{}");
  const version = /\/manifests\/(.+)$/.exec(path)?.[1];
  const manifest = version === undefined ? undefined : manifests.get(version);
  if (manifest !== undefined) {
    response.setHeader("content-type", manifest.type);
    response.setHeader("content-length", manifest.bytes.length);
    response.setHeader("docker-content-digest", sha256Digest(manifest.bytes));
    return void response.end(manifest.bytes);
  }
  const blob = blobs.get(/\/blobs\/(.+)$/.exec(path)?.[1] ?? "");
  if (blob === undefined) return void response.writeHead(404).end();
  sendBlob(blob, request.headers.range, response);
}

export function sendBlob(blob: Buffer, range: string | undefined, response: ServerResponse): void {
  const start = Number(/^bytes=(\d+)-/.exec(range ?? "")?.[1] ?? "0");
  if (start > 0) {
    response.statusCode = 206;
    response.setHeader("content-range", `bytes ${start}-${blob.length - 1}/${blob.length}`);
  }
  response.setHeader("content-length", blob.length - start);
  response.end(blob.subarray(start));
}

/** Stores an image under `tag` and returns the digests of its layers, lowest first. */
export function putImage(
  { blobs, manifests }: FakeRegistry,
  layers: readonly Buffer[],
  options: { tag?: string; architecture?: string } = {},
): { digest: string; layers: string[]; manifest: Buffer } {
  const put = (bytes: Buffer, mediaType: string) => {
    blobs.set(sha256Digest(bytes), bytes);
    return { mediaType, digest: sha256Digest(bytes), size: bytes.length };
  };
  const configBytes = Buffer.from(
    JSON.stringify({
      architecture: options.architecture ?? "amd64",
      os: "linux",
      config: { Cmd: ["/bin/true"] },
      rootfs: { type: "layers", diff_ids: layers.map((layer) => sha256Digest(layer)) },
    }),
  );
  const config = put(configBytes, "application/vnd.oci.image.config.v1+json");
  const packed = layers.map((layer) =>
    put(gzipSync(layer, { level: 0 }), "application/vnd.oci.image.layer.v1.tar+gzip"),
  );
  const document = { schemaVersion: 2, mediaType: MANIFEST, config, layers: packed };
  const bytes = Buffer.from(JSON.stringify(document));
  manifests.set(options.tag ?? "latest", { bytes, type: MANIFEST });
  manifests.set(sha256Digest(bytes), { bytes, type: MANIFEST });
  const digests = packed.map(({ digest }) => digest);
  return { digest: sha256Digest(bytes), layers: digests, manifest: bytes };
}
