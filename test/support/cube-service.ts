/**
 * A CubeSandbox service on loopback, limited to its template routes. It always responds with status
 * 200, errors too, and leaves out empty fields.
 */
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";

type Row = Record<string, unknown>;

export interface CubeArtifact {
  readonly id: string;
  readonly token: string;
  readonly bytes: Buffer;
  readonly sha256: string;
  /** Blank where the service has lost it. */
  readonly image: string;
}

export interface CubeTemplate extends Row {
  readonly template_id: string;
  readonly status: string;
  readonly create_request?: Row;
  /** Kind of work that its job did. */
  readonly operation?: string;
}

export interface CubeService {
  readonly url: string;
  readonly templates: CubeTemplate[];
  readonly artifacts: CubeArtifact[];
  /** Byte at which each of the next downloads breaks off. */
  readonly breaks: number[];
  /** The first byte of each download. */
  readonly downloads: number[];
  /** Whether it sends parts of files. */
  hasRanges: boolean;
  stop(): Promise<void>;
}

export async function createArtifact(file: string, id: string, image = ""): Promise<CubeArtifact> {
  const bytes = await readFile(file);
  const sha256 = createHash("sha256").update(bytes).digest("hex");
  return { id, token: `token of ${id}`, bytes, sha256, image };
}

/** The request that the service generates for a template from an image. */
export function createRequest(artifact: CubeArtifact, change: Row = {}, container: Row = {}): Row {
  const about = {
    "cube.master.rootfs.artifact.id": artifact.id,
    "cube.master.rootfs.writable_layer_size": "96Mi",
    "cube.master.template.spec_fingerprint": "f".repeat(64),
  };
  return {
    requestID: "a request",
    volumes: [{ name: "cube_rootfs_rw", volume_source: { empty_dir: { size_limit: "96Mi" } } }],
    containers: [
      {
        name: "cubebox-name-0",
        image: {
          image: artifact.id,
          storage_media: "ext4",
          annotations: {
            ...about,
            "cube.master.rootfs.artifact.url": "http://elsewhere.invalid/",
            "cube.master.rootfs.artifact.token": artifact.token,
            "cube.master.rootfs.artifact.sha256": artifact.sha256,
            "cube.master.rootfs.artifact.size_bytes": String(artifact.bytes.length),
          },
        },
        envs: [{ key: "COLOUR", value: "blue" }, { key: "EMPTY" }],
        resources: { cpu: "1000m", mem: "128Mi" },
        security_context: { privileged: true },
        volume_mounts: [{ name: "cube_rootfs_rw", container_path: "/" }],
        r_limit: { no_file: 1_000_000 },
        ...container,
      },
    ],
    annotations: { ...about, "com.exposed_ports": "80", "cube.master.system_disk_size": "1" },
    instance_type: "cubebox",
    network_type: "tap",
    ...change,
  };
}

export async function startCubeService(): Promise<CubeService> {
  const state = {
    templates: [] as CubeTemplate[],
    artifacts: [] as CubeArtifact[],
    hasRanges: true,
    breaks: [] as number[],
    downloads: [] as number[],
  };

  const say = (response: ServerResponse, code: number, message: string, more: Row = {}) => {
    response.setHeader("content-type", "application/json; charset=utf-8");
    const ret = { ret_code: code, ret_msg: message };
    response.end(JSON.stringify({ requestID: "an answer", ret, ...more }));
  };

  const send = (
    request: IncomingMessage,
    response: ServerResponse,
    { bytes, id }: CubeArtifact,
  ) => {
    const [, given = "0"] = /^bytes=(\d+)-$/.exec(request.headers.range ?? "") ?? [];
    const from = state.hasRanges ? Number(given) : 0;
    if (from >= bytes.length) return void response.writeHead(416).end();
    state.downloads.push(from);
    const range = { "content-range": `bytes ${from}-${bytes.length - 1}/${bytes.length}` };
    response.writeHead(from > 0 ? 206 : 200, {
      "content-type": "application/octet-stream",
      "content-length": bytes.length - from,
      "x-cube-artifact-id": id,
      ...(from > 0 ? range : {}),
    });
    const end = state.breaks.shift();
    if (end === undefined) return void response.end(bytes.subarray(from));
    response.write(bytes.subarray(from, end), () => response.destroy());
  };

  const template = (id: string | null, response: ServerResponse) => {
    const view = ({ create_request: _request, operation: _operation, ...one }: CubeTemplate) => one;
    if (id === null) {
      return say(response, 200, "success", { data: state.templates.map(view) });
    }
    const found = state.templates.find((one) => one.template_id === id);
    if (found === undefined) return say(response, 130_404, "template not found");
    const { create_request } = found;
    say(response, 200, "success", { ...view(found), replicas: null, create_request });
  };

  const server = createServer((request, response) => {
    const { pathname, searchParams: query } = new URL(request.url ?? "/", "http://service");
    const artifact = state.artifacts.find(({ id }) => id === query.get("artifact_id"));
    switch (pathname) {
      case "/cube/template":
        return template(query.get("template_id"), response);
      case "/cube/template/from-image": {
        const job = state.templates.find(({ job_id }) => job_id === query.get("job_id"));
        if (job === undefined) return say(response, 130_593, "record not found");
        return say(response, 200, "success", { job: { operation: job.operation ?? "CREATE" } });
      }
      case "/cube/rootfs-artifact": {
        if (artifact === undefined) return say(response, 130_404, "artifact not found");
        const about = { artifact_id: artifact.id, source_image_ref: artifact.image };
        return say(response, 200, "success", { job: { artifact: about } });
      }
      case "/cube/template/artifact/download": {
        if (artifact === undefined) return say(response, 130_404, "artifact not found");
        if (artifact.bytes.length === 0) return say(response, 130_593, "artifact source missing");
        const isAllowed = query.get("token") === artifact.token;
        if (!isAllowed) return say(response, 130_593, "invalid artifact token");
        return send(request, response, artifact);
      }
      default:
        response.writeHead(404).end("404 page not found");
    }
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const { port } = server.address() as AddressInfo;
  return Object.assign(state, {
    url: `http://127.0.0.1:${port}`,
    async stop() {
      server.closeAllConnections();
      await new Promise((resolve) => server.close(resolve));
    },
  });
}
