import { expect, test } from "vitest";
import {
  AppError,
  assertCommit,
  normalizeFromImage,
  prepareRequest,
  sandboxRequestSchema,
  type Random,
} from "../../../../src/domain/index.ts";

const random: Random = {
  uuid: () => "0123abcd-4567-4abc-8def-0123456789ab",
  bytes: () => new Uint8Array(),
};
const envs = [
  { key: "A=B", value: "1" },
  { key: "", value: "1" },
  { key: "A\0", value: "1" },
  { key: "A", value: "1\0" },
  { key: "GOOD", value: "a=b" },
];
const pointers = (of: string) =>
  ["0/key", "1/key", "2/key", "3/value"].map((at) => `${of}/envs/${at}`);

test.each<[string, string, () => unknown]>([
  [
    "an image",
    "/container_overrides",
    () =>
      normalizeFromImage({
        source_image_ref: "app",
        writable_layer_size: "1Gi",
        container_overrides: { envs },
      }),
  ],
  [
    "a prepared request",
    "/containers/0",
    () => prepareRequest({ containers: [{ image: { image: "rfs-1" }, envs }] }, random),
  ],
  [
    "a sandbox",
    "/create_request/containers/0",
    () => assertCommit({ sandbox_id: "sb-1", create_request: { containers: [{ envs }] } }),
  ],
])("a template from %s gets no variables that no process could have", (_what, of, work) => {
  let found: unknown;
  try {
    work();
  } catch (error) {
    found = error instanceof AppError ? error.meta.errors?.map(({ pointer }) => pointer) : error;
  }
  expect(found).toEqual(pointers(of));
});

test("stored requests of an earlier release can still be read with such variables", () => {
  const stored = { containers: [{ envs, resources: { mem: "much" } }] };
  expect(sandboxRequestSchema.parse(stored)).toEqual(stored);
});
