import { describe, expect, test } from "vitest";
import {
  AppError,
  createFromImageSchema,
  fingerprintInput,
  generateCreateRequest,
  toGuestSpec,
  isDomain,
  normalizeFromImage,
  parseSizeBytes,
  parseTemplateId,
  newTemplateId,
  sizeInGib,
  withAgentVersion,
  type CreateFromImageRequest,
  type ImageConfig,
} from "../../../../src/domain/index.ts";

const request = (change: Partial<CreateFromImageRequest> = {}): CreateFromImageRequest => ({
  source_image_ref: "registry.example/app:1",
  writable_layer_size: "1Gi",
  ...change,
});
const image: ImageConfig = {
  architecture: "amd64",
  os: "linux",
  entrypoint: ["/init"],
  cmd: ["serve"],
  env: ["PATH=/bin", "A=1=2"],
  working_dir: "/srv",
  user: "",
  exposed_ports: [],
  labels: {},
};
const problems = (work: () => unknown): string[] => {
  try {
    work();
  } catch (error) {
    if (error instanceof AppError) return (error.meta.errors ?? []).map((p) => p.pointer);
    throw error;
  }
  return [];
};

describe("ids", () => {
  test("a new template id is tpl- and 24 hex characters", () => {
    const uuid = "0123abcd-4567-4abc-8def-0123456789ab";
    const id = newTemplateId({ uuid: () => uuid, bytes: () => new Uint8Array() });
    expect(id).toBe("tpl-0123abcd45674abc8def0123");
  });
  test.each(["template-1", "sb-123", "tpl-", "snap-", "tpl-   ", "tpl-a/b", "tpl-.."])(
    "%j is rejected and the field is named",
    (id) => {
      expect(problems(() => parseTemplateId(id))).toEqual(["/template_id"]);
    },
  );
  test("spaces around an id are removed", () => {
    expect(parseTemplateId(" tpl-abc ")).toBe("tpl-abc");
  });
});

describe("network rules", () => {
  const allow = (rule: string, rest = {}) =>
    problems(() =>
      normalizeFromImage(request({ cube_network_config: { allow_out: [rule], ...rest } })),
    );
  test("a domain in allow_out is refused while the internet is open", () => {
    expect(allow("api.example.com", { allow_internet_access: true })).toEqual([
      "/cube_network_config/allow_out/0",
    ]);
  });
  test.each(["api.example.com", "192.0.2.1"])(
    "a lone allow list with %s denies the rest",
    (rule) => {
      const stored = normalizeFromImage(request({ cube_network_config: { allow_out: [rule] } }));
      expect(stored.cube_network_config).toEqual({
        allow_internet_access: false,
        allow_out: [rule],
      });
    },
  );
  test("an empty allow list denies everything, unless both lists are empty", () => {
    const store = (cube_network_config: object) =>
      normalizeFromImage(request({ cube_network_config })).cube_network_config;
    expect(store({ allow_out: [] })?.allow_internet_access).toBe(false);
    expect(store({ allow_out: [], deny_out: [] })?.allow_internet_access).toBeUndefined();
  });
  test("it is accepted with allow_internet_access=false or a deny-all", () => {
    expect(allow("api.example.com", { allow_internet_access: false })).toEqual([]);
    expect(allow("api.example.com", { deny_out: ["0.0.0.0/0"] })).toEqual([]);
  });
  test("addresses and CIDRs need no deny-all", () => {
    expect(allow("8.8.8.8")).toEqual([]);
    expect(allow("10.0.0.0/8")).toEqual([]);
  });
  test("recognises domains", () => {
    expect(isDomain("*.example.com")).toBe(true);
    expect(isDomain("1.2.3.4")).toBe(false);
    expect(isDomain("a".repeat(63))).toBe(true);
    expect(isDomain("a".repeat(64))).toBe(false);
    expect(isDomain("-a.example")).toBe(false);
  });
});

describe("from-image requests", () => {
  test("an empty instance type becomes cubebox", () => {
    expect(normalizeFromImage(request()).instance_type).toBe("cubebox");
    expect(normalizeFromImage(request()).network_type).toBe("tap");
  });
  test("ports are unique and ascending; invalid ones are refused", () => {
    const stored = normalizeFromImage(request({ exposed_ports: [9000, 80, 8080, 9000] }));
    expect(stored.exposed_ports).toEqual([80, 8080, 9000]);
    for (const port of [0, 70_000]) {
      const parsed = createFromImageSchema.safeParse(request({ exposed_ports: [port] }));
      expect(parsed.success).toBe(false);
    }
  });
  test("enable_ivshmem=false equals an omitted field", () => {
    expect(normalizeFromImage(request({ enable_ivshmem: false }))).toEqual(
      normalizeFromImage(request()),
    );
  });
  test("password, envelope and ignored id are not stored", () => {
    const stored = normalizeFromImage(
      request({ registry_password: "hunter2", request_id: "r", template_id: "tpl-x", wait: true }),
    );
    expect(JSON.stringify(stored)).not.toMatch(/hunter2|tpl-x|"r"|wait/);
  });
  test("a volume mount on / is refused", () => {
    const overrides = { volume_mounts: [{ name: "v", mount_path: "/" }] };
    expect(problems(() => normalizeFromImage(request({ container_overrides: overrides })))).toEqual(
      ["/container_overrides/volume_mounts/0/mount_path"],
    );
  });
  test("all invalid fields are reported at once", () => {
    const wrong = request({
      writable_layer_size: "lots",
      container_overrides: { resources: { cpu: "fast", mem: "much" } },
    });
    expect(problems(() => normalizeFromImage(wrong))).toEqual([
      "/writable_layer_size",
      "/container_overrides/resources/cpu",
      "/container_overrides/resources/mem",
    ]);
  });
});

describe("fingerprint", () => {
  const spec = {
    source_image_digest: "sha256:a",
    writable_layer_size: "1Gi",
    exposed_ports: [80],
    instance_type: "cubebox",
    network_type: "tap",
  };
  test("does not depend on the order of keys in overrides", () => {
    expect(
      fingerprintInput({ ...spec, container_overrides: { args: ["x"], command: ["y"] } }),
    ).toBe(fingerprintInput({ ...spec, container_overrides: { command: ["y"], args: ["x"] } }));
  });
  test("depends on digest, port, override, CA and agent", () => {
    const variants = [
      spec,
      { ...spec, source_image_digest: "sha256:b" },
      { ...spec, exposed_ports: [81] },
      { ...spec, container_overrides: { dns_config: { servers: ["1.1.1.1"] } } },
      { ...spec, cube_egress_ca_fingerprint: "c" },
      { ...spec, envd_binary_sha256: "e" },
    ].map(fingerprintInput);
    expect(new Set(variants).size).toBe(variants.length);
  });
  test("treats an empty CA fingerprint as none", () => {
    expect(fingerprintInput({ ...spec, cube_egress_ca_fingerprint: "" })).toBe(
      fingerprintInput(spec),
    );
  });
});

describe("generated create request", () => {
  const generate = (change: Partial<CreateFromImageRequest> = {}) =>
    generateCreateRequest({
      templateId: "tpl-1",
      artifactId: "rfs-1",
      fingerprint: "f",
      artifactDigest: "sha256:d",
      artifactSizeBytes: 1,
      image,
      request: normalizeFromImage(request(change)),
    });
  test("contains the template's own id", () => {
    expect(generate().annotations?.["cube.master.appsnapshot.template.id"]).toBe("tpl-1");
  });
  test("replaces the image's envs by an override, or sorts them by key", () => {
    expect(generate().containers?.[0]?.envs).toEqual([
      { key: "A", value: "1=2" },
      { key: "PATH", value: "/bin" },
    ]);
    const envs = [{ key: "Z", value: "1" }];
    expect(generate({ container_overrides: { envs } }).containers?.[0]?.envs).toEqual(envs);
  });
  test("rounds system disk sizes up to whole Gi", () => {
    const disk = (size: string) =>
      generate({ writable_layer_size: size }).annotations?.["cube.master.system_disk_size"];
    expect([disk("2048Mi"), disk("20Gi"), disk("20"), disk("1500Mi")]).toEqual([
      "2",
      "20",
      "20",
      "2",
    ]);
    expect(sizeInGib(parseSizeBytes("1Gi") ?? 0)).toBe(1);
    expect(parseSizeBytes("0")).toBeUndefined();
  });
  test("joins ports with a colon, and also forwards the probe's port", () => {
    const made = generate({
      exposed_ports: [8080, 80],
      container_overrides: {
        probe: {
          port: 9,
          path: "/",
          timeout_ms: 1000,
          period_ms: 100,
          success_threshold: 1,
          failure_threshold: 3,
        },
      },
    });
    expect(made.annotations?.["com.exposed_ports"]).toBe("80:8080");
    const guest = toGuestSpec(made);
    expect(guest.exposedPorts).toEqual([80, 8080, 9]);
    expect(guest).toMatchObject({ command: ["/init"], args: ["serve"], memoryMib: 2_000 });
    expect(guest.env).toEqual(["A=1=2", "PATH=/bin"]);
  });
  test("replaces command and args each as a whole", () => {
    const made = generate({ container_overrides: { args: [] } });
    expect(made.containers?.[0]).toMatchObject({ command: ["/init"], args: [] });
  });
});

describe("the agent's version in the request for a template's sandboxes", () => {
  const KEY = "cube.master.components.envd.version";
  const reported = (agent_version: string, status = "READY") => ({ status, agent_version });
  test('"envd version 0.5.11" and "0.5.11" are 0.5.11, stored once', () => {
    const replicas = [reported("none"), reported("envd version 0.5.11"), reported("0.5.11")];
    const first = withAgentVersion({ annotations: { a: "b" } }, replicas);
    expect(first).toEqual({
      request: { annotations: { a: "b", [KEY]: "0.5.11" } },
      differing: [],
    });
    expect(withAgentVersion(first.request, replicas).request).toBe(first.request);
  });
  test("is that of the first READY replica; others are returned as differences", () => {
    const replicas = [reported("9.9.9", "FAILED"), reported("1.2.3"), reported("1.2.4")];
    const { request, differing } = withAgentVersion({}, replicas);
    expect([request.annotations?.[KEY], differing]).toEqual(["1.2.3", ["1.2.4"]]);
    const unchanged = { annotations: {} };
    expect(withAgentVersion(unchanged, [reported("none")]).request).toBe(unchanged);
  });
});

test("gives an on-demand template two copies, and refuses copies for other templates", () => {
  const request = { source_image_ref: "web", writable_layer_size: "1Gi" };
  expect(normalizeFromImage({ ...request, on_demand: true })).toMatchObject({ copies: 2 });
  expect(normalizeFromImage({ ...request, on_demand: false })).toEqual(normalizeFromImage(request));
  expect(() => normalizeFromImage({ ...request, copies: 3 })).toThrow(/needs on_demand/);
});
