import { describe, expect, test } from "vitest";
import { formatLine, parseLine } from "../../../../src/daemon/control/backups/record-lines.ts";
import {
  ENTRY_SCHEMAS,
  type JobRecord,
  type NetworkRecord,
  type StoredBuild,
  parseStoredBuild,
} from "../../../../src/domain/index.ts";
import { readBuildKey } from "../../../../src/migrations/records/build-keys.ts";
import {
  toPreviousRecord,
  upgradeRecord,
} from "../../../../src/migrations/records/record-forms.ts";
import {
  buildOf050,
  imageOf030,
  imageOf050,
  pullOf030,
  pullOf050,
  secretOf040,
} from "./stored-values.ts";

const KEY = "templatecenter.run";
const DIGEST = "templatecenter.run.digest";
const PARENT = "templatecenter.parent-image";

test.each([
  ["an image of 0.3.0", "template", imageOf030],
  ["a pull of 0.3.0", "job", pullOf030],
  ["a secret of 0.4.0", "secret", secretOf040],
  ["a pull of 0.5.0", "job", pullOf050],
  ["a restricted build of 0.5.0", "job", buildOf050],
] as const)("%s is converted once, and returns to the form of 0.5.0", (_what, kind, stored) => {
  const before = structuredClone(stored);
  const present = upgradeRecord(kind, stored);
  expect(stored).toEqual(before);
  expect(present).not.toEqual(stored);
  expect(ENTRY_SCHEMAS[kind].parse(present)).toEqual(present);
  expect(upgradeRecord(kind, present)).toBe(present);
  const { purpose, image } = present;
  expect(toPreviousRecord(kind, present)).toEqual({ ...stored, purpose, image });
});

describe("the purpose of a template", () => {
  const withLabels = (labels: Record<string, string>) => ({ ...imageOf030, labels });

  test("follows from the labels of 0.3.0, with which the template is still listed", () => {
    const image = { key: imageOf030.labels?.[KEY], digest: imageOf030.labels?.[DIGEST] };
    const template = upgradeRecord("template", imageOf030);
    expect(template).toEqual({ ...imageOf030, purpose: "image", image });
    const job = upgradeRecord("job", pullOf030);
    expect([job.purpose, job.image]).toEqual(["image", image]);
    expect(job.request).not.toHaveProperty("labels");
  });

  test.each([
    [{ [DIGEST]: "" }, { purpose: "image", image: {} }],
    [{ [DIGEST]: "", "templatecenter.volume-files": "true" }, { purpose: "empty" }],
  ])("with the labels %j is %j, beside the user's labels", (labels, fields) => {
    const stored = withLabels({ ...labels, team: "a" });
    const present = upgradeRecord("template", stored);
    expect(present).toEqual({ ...stored, ...fields });
    expect(toPreviousRecord("template", present).labels).toEqual(stored.labels);
  });

  test("does not pass to a commit that has inherited the labels", () => {
    const commit = { ...imageOf030, origin_sandbox_id: "sb-1" };
    expect(upgradeRecord("template", commit)).toBe(commit);
  });

  test("needs no conversion in an image of 0.5.0, whose label goes with its key", () => {
    expect(upgradeRecord("template", imageOf050)).toBe(imageOf050);
    const { digest = "" } = imageOf050.image ?? {};
    const unnamed = upgradeRecord("template", { ...imageOf050, image: { digest } });
    expect(unnamed.labels).toEqual({ [DIGEST]: digest });
  });

  test("has the parent of a committed image, which 0.5.0 and bundles keep in a label", () => {
    const labels = { [DIGEST]: "", [PARENT]: "sha256:1" };
    const present = upgradeRecord("template", withLabels(labels));
    expect(present.image).toEqual({ parent: "sha256:1" });
    expect(upgradeRecord("template", present)).toBe(present);
    expect(toPreviousRecord("template", { ...present, labels: {} }).labels).toEqual(labels);

    const stored = { ...pullOf030, request: { ...pullOf030.request, labels } } as JobRecord;
    const job = upgradeRecord("job", stored);
    expect([job.image, job.request?.labels]).toEqual([{ parent: "sha256:1" }, undefined]);
    expect(toPreviousRecord("job", job).request).toEqual(stored.request);
  });

  test("stays when a user has removed all labels", () => {
    const stored = { ...imageOf050, labels: {} };
    expect(upgradeRecord("template", stored)).toBe(stored);
  });

  test("loses the key whose label 0.3.0 has removed", () => {
    const { digest = "" } = imageOf050.image ?? {};
    const present = upgradeRecord("template", { ...imageOf050, labels: { [DIGEST]: digest } });
    expect(present.image).toEqual({ digest, verified: true });
    expect(toPreviousRecord("template", present).labels).toEqual({ [DIGEST]: digest });
  });
});

describe("a build", () => {
  const upgrade = (build: object) =>
    parseStoredBuild(upgradeRecord("job", { ...buildOf050, build: { ...build } }));
  const toPrevious = (build: StoredBuild) =>
    toPreviousRecord("job", { ...buildOf050, build }).build;
  const image_digests = { app: `sha256:${"0".repeat(64)}` };
  const run = { type: "run" as const, words: ["true"] };
  const toStages = (step: object) => [{ image: "app", steps: [step] }] as StoredBuild["stages"];

  test("gets the restrictions that 0.5.0 has hidden, and loses their guards", () => {
    const build = parseStoredBuild(upgradeRecord("job", buildOf050));
    expect(build?.restrictions).toEqual({
      network: { allow_internet_access: false },
      options: {
        hosts: [{ name: "db.example.test", address: "192.0.2.9" }],
        ulimits: [{ name: "nofile", soft: 300, hard: 400 }],
      },
    });
    expect(Object.keys(build?.image_digests ?? {})).toEqual(["registry.example.test:5000/base:1"]);
    expect(JSON.stringify(build)).not.toContain("secrets");
  });

  test("keeps its own secrets behind the guard, also in the steps of a variant", () => {
    const restrictions = { network: { allow_internet_access: false } };
    const stages = toStages({ ...run, secrets: [{ name: "OWN" }] });
    const build = { stages, variants: { arm64: { stages } }, restrictions };
    const secrets = [{ name: "restricted-steps-need-0.4.0" }, { name: "OWN" }];
    const guarded = toStages({ ...run, secrets });
    const stored = {
      stages: guarded,
      variants: { arm64: { stages: guarded } },
      image_digests: { "restrictions of steps": JSON.stringify(restrictions) },
    };
    expect(toPrevious(build)).toEqual(stored);
    expect(upgrade(stored)).toEqual(build);
  });

  test("keeps its guards if its restrictions are damaged", () => {
    const build = { ...buildOf050.build, image_digests: { "restrictions of steps": "{" } };
    const job = { ...buildOf050, build };
    expect(upgradeRecord("job", job)).toBe(job);
  });

  test("gets its UDP ports back from among the digests", () => {
    const stages = toStages(run);
    const image_changes = { exposed_ports: [80], exposed_udp_ports: [53] };
    const stored = {
      stages,
      image_digests: { ...image_digests, "exposed UDP ports": "[53]" },
      image_changes: { exposed_ports: [80] },
    };
    expect(toPrevious({ stages, image_digests, image_changes })).toEqual(stored);
    expect(upgrade(stored)).toEqual({ stages, image_digests, image_changes });
  });

  test("gets the times of a step from where 0.2.0 has stored them", () => {
    const times = "a".repeat(64);
    const copy = { type: "copy", upload: "b".repeat(64), sources: ["."], to: "/" };
    const stored = { stages: toStages(copy), image_digests: { "times of step 0/0": times } };
    expect(upgrade(stored)).toEqual({ stages: toStages({ ...copy, times }) });
  });

  const LONG = "x".repeat(65_537);
  const placeholder = [{ image: "scratch", steps: [] }];
  test.each([
    ["input", { stages: toStages({ ...run, input: LONG }) }],
    ["variable", { stages: toStages({ type: "env", values: [["A", LONG]] }) }],
    ["start command", { stages: placeholder, start: { command: LONG } }],
  ])("gets the long %s that 0.3.0 has packed", (_what, build) => {
    const packed = { ...image_digests, "steps with long texts": JSON.stringify(build) };
    expect(upgrade({ stages: placeholder, image_digests: packed })).toEqual({
      ...build,
      image_digests,
    });
    expect(upgrade(build)).toEqual(build);
  });

  test("finds the key of an image of 0.3.0 in that image's job", () => {
    const build = { stages: [{ template: "tpl-1", steps: [] }] };
    const deps = { getJob: () => ({ ...buildOf050, build }), toBuildKey: () => "of the job" };
    const image = { ...imageOf030, image_info: "tpl-1 + steps 19f7f059" };
    expect(readBuildKey(deps, image, build)).toBe("of the job");
    expect(readBuildKey(deps, { ...image, image: { build_key: "own" } }, build)).toBe("own");
    expect(readBuildKey(deps, imageOf030, build)).toBeUndefined();
  });
});

test("a secret gets its rules and its true version as plain fields", () => {
  const { rules, version } = secretOf040["restricted"] as { rules: unknown[]; version: number };
  const present = upgradeRecord("secret", secretOf040);
  expect(rules).not.toEqual([]);
  expect([present.rules, present.version]).toEqual([rules, version]);
  expect(present).not.toHaveProperty("restricted");
  const { rules: _rules, ...unrestricted } = present;
  expect(toPreviousRecord("secret", unrestricted)).toEqual(unrestricted);
});

test.each([
  ["secret", "acme/api_key", secretOf040],
  ["job", buildOf050.job_id, buildOf050],
] as const)("a backup has a %s in the form that 0.5.0 enforces", (kind, id, stored) => {
  const value = upgradeRecord(kind, stored);
  const line = formatLine({ kind, id, value });
  expect(JSON.parse(line)).toEqual({ kind, id, value: stored });
  expect(parseLine(line)).toEqual({ kind, id, value });
});

test("a fork of a network loses the operations that 0.3.0 has copied from the original", () => {
  const own = { network_id: "net-fork" };
  const operations = [{ network_id: "net-original" }, own];
  const present = upgradeRecord("network", { ...own, operations } as unknown as NetworkRecord);
  expect(present).toEqual({ ...own, operations: [own] });
  expect(upgradeRecord("network", present)).toBe(present);
});
