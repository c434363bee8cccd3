// A registry on loopback that counts the bytes which it sends. Its images are lists of layers.
import { once } from "node:events";
import { createReadStream } from "node:fs";
import { createServer } from "node:http";
import { gzipSync } from "node:zlib";
import { makeTar, ociArchitecture, sha256Digest } from "./oci-layout.mjs";

/** @typedef {Awaited<ReturnType<typeof startCountingRegistry>>} CountingRegistry */

const OCI = "application/vnd.oci.image";
const PATH = /^\/v2\/(.+)\/(manifests|blobs)\/([^/]+)$/;

/** Makes a layer in memory. @param level of gzip; 0 suits random content */
export async function makeLayer(entries, level = 6) {
  const tar = await makeTar(entries);
  const bytes = gzipSync(tar, { level });
  return { digest: sha256Digest(bytes), diffId: sha256Digest(tar), size: bytes.length, bytes };
}

export async function startCountingRegistry() {
  const blobs = new Map();
  const tags = new Map();
  let sentBytes = 0;

  const addJson = (mediaType, value) => {
    const bytes = Buffer.from(JSON.stringify(value));
    const descriptor = { mediaType, digest: sha256Digest(bytes), size: bytes.length };
    blobs.set(descriptor.digest, { ...descriptor, bytes });
    return descriptor;
  };
  const addLayer = (layer) => {
    const { digest, diffId, size } = layer;
    blobs.set(digest, layer);
    return { mediaType: `${OCI}.layer.v1.tar${digest === diffId ? "" : "+gzip"}`, digest, size };
  };
  const server = createServer(({ url, method, headers }, response) => {
    if (url === "/v2/") return response.end("{}");
    const [, name, , reference] = PATH.exec(url) ?? [];
    const blob = blobs.get(tags.get(`${name}:${reference}`) ?? reference);
    if (blob === undefined) return response.writeHead(404).end();
    const start = Number(/^bytes=(\d+)-$/.exec(headers.range ?? "")?.[1] ?? 0);
    response.writeHead(start > 0 ? 206 : 200, {
      "content-type": blob.mediaType ?? "application/octet-stream",
      "content-length": blob.size - start,
      "docker-content-digest": blob.digest,
      ...(start > 0 && { "content-range": `bytes ${start}-${blob.size - 1}/${blob.size}` }),
    });
    if (method === "HEAD") return response.end();
    if (blob.bytes !== undefined) {
      sentBytes += blob.size - start;
      return response.end(blob.bytes.subarray(start));
    }
    const file = createReadStream(blob.file, { start, highWaterMark: 2 ** 20 });
    file.on("data", (bytes) => (sentBytes += bytes.length)).pipe(response);
    response.once("close", () => file.destroy());
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    get sentBytes() {
      return sentBytes;
    },
    /** @returns the image's reference */
    add(name, layers) {
      const config = addJson(`${OCI}.config.v1+json`, {
        architecture: ociArchitecture(),
        os: "linux",
        config: { Env: ["PATH=/usr/bin:/bin"], Cmd: ["sh"] },
        rootfs: { type: "layers", diff_ids: layers.map(({ diffId }) => diffId) },
      });
      const mediaType = `${OCI}.manifest.v1+json`;
      const manifest = { schemaVersion: 2, mediaType, config, layers: layers.map(addLayer) };
      tags.set(`${name}:latest`, addJson(mediaType, manifest).digest);
      return `127.0.0.1:${/** @type {import("node:net").AddressInfo} */ (server.address()).port}/${name}:latest`;
    },
    stop() {
      server.closeAllConnections();
      server.close();
    },
  };
}
