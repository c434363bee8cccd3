import { expect, it } from "vitest";
import {
  chooseSpec,
  type SpecDeps,
  type SpecOwner,
} from "../../../../../src/daemon/control/artifacts/artifact-spec.ts";
import {
  PART_KEY_CHARACTERS,
  type CreateFromImageRequest,
} from "../../../../../src/domain/index.ts";
import { indexLists } from "../../../../support/records.ts";

interface Case {
  readonly artifact?: Record<string, object>;
  readonly template?: Record<string, object>;
  readonly request?: Partial<CreateFromImageRequest>;
  readonly owner?: SpecOwner;
  /** False if the node converts no image on demand. */
  readonly isAllowed?: boolean;
}

function choose({ request, owner, isAllowed = true, ...stored }: Case) {
  const records = {
    get: (kind: keyof typeof stored, id: string) => stored[kind]?.[id],
    index: indexLists(() => Object.values(stored.artifact ?? {})),
  } as unknown as SpecDeps["records"];
  return chooseSpec(
    { records, conversions: { isEnabled: isAllowed } },
    {
      imageDigest: `sha256:${"0".repeat(64)}`,
      request: { source_image_ref: "app", writable_layer_size: "1Gi", on_demand: true, ...request },
      injection: { caFingerprint: "", envdSha256: "" },
      owner,
    },
  );
}

const [first, second] = [choose({ isAllowed: false }), choose({})];

it("gives format 2, under names of its own, only to a new on-demand image", () => {
  expect([first.format, second.format]).toEqual([1, 2]);
  expect(second.artifactId).not.toBe(first.artifactId);
  expect(second.buildKey).not.toBe(first.buildKey);
  expect(choose({ request: { on_demand: false } })).toEqual(first);
});

it.each([first, second])("keeps format $format for an image that has a record", (spec) => {
  const artifact = { [spec.artifactId]: { build_key: spec.buildKey } };
  for (const isAllowed of [true, false]) expect(choose({ artifact, isAllowed })).toEqual(spec);
  expect(choose({ artifact, request: { exposed_ports: [80] } }).buildKey).toBe(spec.buildKey);
});

it.each([
  [first, second],
  [second, first],
])("converts a named artifact again in its format $format", (spec, other) => {
  const artifact = {
    [other.artifactId]: { build_key: other.buildKey },
    withPorts: { build_key: spec.buildKey },
    built: { build_key: "steps", parts: [{ key: spec.buildKey.slice(0, PART_KEY_CHARACTERS) }] },
  };
  for (const artifact_id of [spec.artifactId, "withPorts", "built"]) {
    const template = { app: { artifact_id } };
    for (const owner of [
      { template_id: "app" },
      { artifact_id },
      { artifact_ids: [artifact_id] },
    ]) {
      expect(choose({ artifact, template, owner })).toEqual(spec);
    }
  }
});
