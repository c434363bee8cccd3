/** Converts requests that CubeSandbox has stored. */
import { describe, expect, it } from "vitest";
import {
  readArtifact,
  toImageRequest,
  notesOn,
  readOldRequest,
  toSandboxRequest,
  type OldRequest,
} from "../../../../src/cli/import-cubesandbox/request.ts";
import { serviceAddress } from "../../../../src/cli/import-cubesandbox/service.ts";
import {
  createFromImageSchema,
  normalizeFromImage,
  prepareRequest,
  sandboxRequestSchema,
} from "../../../../src/domain/index.ts";
import { steadyRandom } from "../../../support/source-ports.ts";

const about = {
  "cube.master.rootfs.artifact.id": "rfs-old",
  "cube.master.rootfs.artifact.token": "secret",
  "cube.master.rootfs.artifact.url": "http://master/?token=secret",
  "cube.master.rootfs.artifact.sha256": "AB".repeat(32),
  "cube.master.rootfs.artifact.size_bytes": "1073741824",
  "cube.master.rootfs.writable_layer_size": "20Gi",
};
const container = {
  name: "cubebox-name-0",
  image: { image: "rfs-old", annotations: about },
  command: ["/bin/server"],
  envs: [{ key: "A", value: "1" }, { key: "EMPTY" }, null],
  resources: { cpu: "500m", mem: "512Mi" },
  security_context: {
    privileged: true,
    run_as_user: { value: 1000 },
    run_as_group: { value: 100 },
  },
  probe: { probe_handler: { http_get: { path: "health", port: 8080 } }, period_ms: 1 },
  dns_config: { servers: ["10.0.0.2"] },
  volume_mounts: [{ name: "cube_rootfs_rw", container_path: "/" }],
};
const read = (change: object = {}): OldRequest => {
  const request = readOldRequest({
    requestID: "one",
    annotations: {
      "com.exposed_ports": "80:8080",
      "cube.master.appsnapshot.template.id": "tpl-old",
      "cube.master.inject_envd": "true",
    },
    containers: [container],
    cube_network_config: { allowInternetAccess: false, allowOut: ["*.example.com"] },
    ...change,
  });
  if (request === undefined) throw new Error("the request was not read");
  return request;
};
const own = { id: "rfs-new", digest: "sha256:new", fingerprint: "f".repeat(64), sizeBytes: 5 };

describe("a stored request", () => {
  it("names its root filesystem", () => {
    expect(readArtifact(read())).toEqual({
      id: "rfs-old",
      token: "secret",
      sha256: "ab".repeat(32),
      sizeBytes: 1_073_741_824,
      writableLayerSize: "20Gi",
    });
    expect(readArtifact(read({ containers: null }))).toMatchObject({ id: "", sizeBytes: 0 });
  });

  it("becomes one that is valid here, without anything about the old file", () => {
    const request = sandboxRequestSchema.parse(toSandboxRequest(read(), "tpl-old", own));
    const prepared = prepareRequest(request, steadyRandom);
    expect(prepared).toMatchObject({ template_id: "tpl-old", artifact_id: "rfs-new" });
    expect(JSON.stringify(prepared)).not.toMatch(/secret|rfs-old|requestID/);
    expect(prepared.request).toMatchObject({
      annotations: { "com.exposed_ports": "80:8080", "cube.master.inject_envd": "true" },
      cube_network_config: { allow_internet_access: false, allow_out: ["*.example.com"] },
      containers: [
        {
          command: ["/bin/server"],
          envs: [
            { key: "A", value: "1" },
            { key: "EMPTY", value: "" },
          ],
          security_context: { user: "1000:100" },
          probe: { port: 8080, path: "/health", period_ms: 10, timeout_ms: 30_000 },
        },
      ],
    });
  });

  it("runs as root where it names no user, whatever the image says", () => {
    const request = read({
      containers: [{ ...container, security_context: { privileged: true } }],
    });
    expect(toSandboxRequest(request, "tpl-old", own).containers?.[0]).toMatchObject({
      security_context: { user: "0" },
    });
  });

  it("probes a port that has no path", () => {
    const probe = { probe_handler: { tcp_socket: { port: 5432 } }, timeout_seconds: 20 };
    const request = read({ containers: [{ ...container, probe }] });
    const [made] = toSandboxRequest(request, "tpl-old", own).containers ?? [];
    expect(made?.probe).toMatchObject({ port: 5432, timeout_ms: 20_000 });
    expect(made?.probe?.path).toBeUndefined();
  });

  it("names what has no counterpart", () => {
    expect(notesOn(read())).toEqual([]);
    const more = {
      volumes: [{ name: "cube_rootfs_rw" }, { name: "data" }],
      containers: [{ ...container, sysctls: { "net.core.somaxconn": "1" } }, container],
      cubevs_context: null,
      cube_network_config: { rules: [{ name: "one" }] },
    };
    expect(notesOn(read(more))).toEqual([
      "left out: the volume data, sysctls, rules for single HTTP requests, all containers but the first",
    ]);
  });

  it("becomes a build of the same image, by its digest where a registry knows that", () => {
    const digest = `sha256:${"a".repeat(64)}`;
    const build = (digest: string) =>
      toImageRequest(read(), { reference: "docker.io/library/web:1", digest }, "20Gi");
    const request = normalizeFromImage(createFromImageSchema.parse(build(`x/web@${digest}`)));
    expect(request).toMatchObject({
      source_image_ref: `docker.io/library/web:1@${digest}`,
      writable_layer_size: "20Gi",
      exposed_ports: [80, 8080],
      container_overrides: { security_context: { user: "1000:100" } },
    });
    // Without a name it may be the id of an image in docker, which no registry knows.
    expect(build(digest).source_image_ref).toBe("docker.io/library/web:1");
  });
});

describe("the address of a service", () => {
  it.each([
    ["10.0.0.5", "http://10.0.0.5:8089"],
    ["master:80", "http://master"],
    ["http://master", "http://master"],
    ["https://master/proxy/cube/template", "https://master/proxy"],
    [" http://[fd00::5]:8089/cube/ ", "http://[fd00::5]:8089"],
  ])("is understood as %s", (given, base) => {
    expect(serviceAddress(given).base).toBe(base);
  });

  it("may contain a login, which no message shows", () => {
    expect(serviceAddress("http://me:se%40cret@master:8089")).toEqual({
      base: "http://master:8089",
      authorization: `Basic ${Buffer.from("me:se@cret").toString("base64")}`,
    });
  });
});
