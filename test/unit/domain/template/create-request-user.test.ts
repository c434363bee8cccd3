import { describe, expect, test } from "vitest";
import {
  generateCreateRequest,
  toGuestSpec,
  withEnvironment,
  type CreateRequestInput,
} from "../../../../src/domain/index.ts";
import { keepEarlyCommand } from "../../../../src/migrations/records/early-commands.ts";

const input: CreateRequestInput = {
  templateId: "tpl-1",
  artifactId: "rfs-1",
  fingerprint: "f",
  artifactDigest: "d",
  artifactSizeBytes: 1,
  image: {
    architecture: "amd64",
    os: "linux",
    env: ["A=1"],
    working_dir: "/srv",
    user: "app",
    entrypoint: ["serve"],
    cmd: ["--all"],
    exposed_ports: [],
    labels: {},
  },
  request: { source_image_ref: "image", writable_layer_size: "1Gi" },
};
const toGuest = (change: Partial<CreateRequestInput>) =>
  toGuestSpec(generateCreateRequest({ ...input, ...change }));

describe("the command of a template", () => {
  test("has the image's user and arguments", () => {
    expect(toGuest({})).toMatchObject({ command: ["serve"], args: ["--all"], user: "app" });
  });

  test("loses the image's arguments with the image's command", () => {
    const request = { ...input.request, container_overrides: { command: ["sh"] } };
    expect(toGuest({ request })).toMatchObject({ command: ["sh"], args: [], user: "app" });
  });

  test("keeps the user and the arguments of the first releases in every redo", () => {
    const request = { ...input.request, container_overrides: { command: ["sh"] } };
    const generated = generateCreateRequest({ ...input, request });
    const redo = (before?: typeof generated) =>
      keepEarlyCommand(generated, { ...input, request }, before);
    const made = redo({ containers: [{ security_context: { privileged: true } }] });
    expect(toGuestSpec(made)).toMatchObject({ command: ["sh"], args: ["--all"] });
    expect(toGuestSpec(made)).not.toHaveProperty("user");
    expect(redo(made)).toEqual(made);
    expect([redo(generated), redo()]).toEqual([generated, generated]);
  });

  test("gets a sandbox's own environment after the template's", () => {
    const request = withEnvironment(generateCreateRequest(input), { A: "2", B: "" });
    expect(toGuestSpec(request).env).toEqual(["A=1", "A=2", "B="]);
  });
});
