import { describe, expect, test } from "vitest";
import {
  ANNOTATIONS,
  AppError,
  prepareRequest,
  type CreateTemplateRequest,
  type Random,
} from "../../../../src/domain/index.ts";

const ID = "cube.master.appsnapshot.template.id";
const random: Random = {
  uuid: () => "0123abcd-4567-4abc-8def-0123456789ab",
  bytes: () => new Uint8Array(),
};
const image = { image: "rfs-1" };
const prepare = (more: Partial<CreateTemplateRequest> = {}) =>
  prepareRequest({ containers: [{ image }], ...more }, random);
const problems = (more: Partial<CreateTemplateRequest>): string[] => {
  try {
    prepare(more);
  } catch (error) {
    if (error instanceof AppError) return (error.meta.errors ?? []).map((one) => one.pointer);
    throw error;
  }
  return [];
};

describe("a prepared request", () => {
  test("gets a new id if it has none", () => {
    expect(prepare().template_id).toBe("tpl-0123abcd45674abc8def0123");
    expect(prepare({ annotations: { [ID]: " " } }).template_id).toMatch(/^tpl-0123/);
  });

  test("is refused for an invalid id, and the error names the annotation", () => {
    for (const id of ["tpl-   ", "template-1", "sb-123", "tpl-", "snap-", "snap-1"]) {
      expect(problems({ annotations: { [ID]: id } })).toEqual([`/annotations/${ID}`]);
    }
    expect(problems({ template_id: "x" })).toEqual(["/template_id"]);
  });

  test("is refused with HTTP rules, which the proxy would not apply", () => {
    const egress = { rules: [{ action: "deny" as const }], secrets: [], ports: [443] };
    expect(problems({ egress })).toEqual(["/egress"]);
  });

  test("has its id trimmed; the annotation counts more than the field", () => {
    const made = prepare({ annotations: { [ID]: " tpl-abc " }, template_id: "tpl-other" });
    expect([made.template_id, made.request.template_id]).toEqual(["tpl-abc", "tpl-abc"]);
    expect(made.request.annotations?.[ID]).toBe("tpl-abc");
  });

  test("has defaults for instance type and versions", () => {
    const { request } = prepare({ instance_type: " " });
    expect(request.instance_type).toBe("cubebox");
    expect(request.annotations).toMatchObject({
      "cube.master.appsnapshot.version": "v2",
      "cube.master.appsnapshot.template.version": "v2",
    });
  });

  test("with a domain needs a closed network", () => {
    const allow_out = ["api.example.com"];
    expect(problems({ cube_network_config: { allow_out, deny_out: ["192.0.2.1"] } })).toEqual([
      "/cube_network_config/allow_out/0",
    ]);
    expect(problems({ cube_network_config: { allow_out } })).toEqual([]);
  });

  test("names its root filesystem by image or annotation, which is required", () => {
    expect(prepare().artifact_id).toBe("rfs-1");
    const annotations = { "cube.master.rootfs.artifact.id": "rfs-2" };
    expect(prepare({ containers: [{ image: { annotations } }] }).artifact_id).toBe("rfs-2");
    expect(prepare({ containers: [], annotations }).artifact_id).toBe("rfs-2");
    expect(problems({ containers: [{ image: { image: "nginx" } }] })).toEqual([
      "/containers/0/image/image",
    ]);
    const resources = { cpu: "bogus", mem: "0" };
    expect(problems({ containers: [{ image, resources }] })).toEqual([
      "/containers/0/resources/cpu",
      "/containers/0/resources/mem",
    ]);
  });

  test("is stored without data of a single call or sandbox", () => {
    const { request, scope, display_name } = prepare({
      request_id: "r-1",
      preferred_node_id: "a",
      distribution_scope: ["a"],
      display_name: "web",
      annotations: {
        "cube.master.appsnapshot.create": "true",
        "cube.master.runtime.snapshot.id": "snap-1",
        "cube.master.runtime.snapshot.attached_at": "now",
        mine: "x",
      },
    });
    expect([scope, display_name]).toEqual([["a"], "web"]);
    expect(Object.keys(request).sort()).toEqual([
      "annotations",
      "containers",
      "instance_type",
      "template_id",
    ]);
    expect(Object.keys(request.annotations ?? {}).sort()).toEqual([
      "cube.master.appsnapshot.template.id",
      "cube.master.appsnapshot.template.version",
      "cube.master.appsnapshot.version",
      "cube.master.rootfs.artifact.id",
      "mine",
    ]);
  });
});

test.each([
  ["/network", { network: { allow_internet_access: false } }],
  ["/limits/pids", { limits: { pids: 10 } }],
  ["/containers/0/r_limit/no_proc", { containers: [{ r_limit: { no_proc: 10 } }] }],
  [
    "/containers/0/security_context/readonly_rootfs",
    { containers: [{ security_context: { readonly_rootfs: true, no_new_privs: false } }] },
  ],
])("the restriction %s, which nothing would enforce, is refused", (pointer, fields) => {
  const annotations = { [ANNOTATIONS.artifactId]: "rfs-1" };
  expect(problems({ annotations, ...fields })).toEqual([pointer]);
});
