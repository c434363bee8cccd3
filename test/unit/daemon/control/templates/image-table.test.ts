/** The names and digests of images, also of those without a verified digest or a record of their name. */
import { beforeEach, expect, it } from "vitest";
import type { Records } from "../../../../../src/daemon/control/records/records.ts";
import { writeImageName } from "../../../../../src/daemon/control/templates/image-name-records.ts";
import { isNamedAfterSource } from "../../../../../src/daemon/control/templates/image-parents.ts";
import { dropForgottenTags } from "../../../../../src/daemon/control/templates/tags.ts";
import {
  type TemplateReads,
  createTemplateReads,
} from "../../../../../src/daemon/control/templates/template-reads.ts";
import {
  type TemplateRecord,
  planRetention,
  toCapabilities,
} from "../../../../../src/domain/index.ts";
import { openCatalog } from "../../../../../src/storage/index.ts";
import { memoryRecords } from "../../../../support/records.ts";
import {
  memoryDatabase,
  realClock,
  recordedLog,
  templateValue,
} from "../../../../support/storage.ts";

const REPOSITORY = "docker.io/library/app";
const NAME = `${REPOSITORY}:stable`;
const digest = (version: number) => `sha256:${String(version).repeat(64)}`;
const day = (number: number) => `2026-01-0${number}T00:00:00.000Z`;
let records: Records;
let templates: TemplateReads;

beforeEach(async () => {
  const openDatabase = async () => memoryDatabase();
  const catalog = await openCatalog({
    dir: "",
    log: recordedLog(),
    clock: realClock,
    openDatabase,
  });
  records = memoryRecords(catalog);
  templates = createTemplateReads({
    catalog,
    driver: { name: "qemu", capabilities: toCapabilities(["isolation"]) },
    nodes: { self: "a", onChange: () => () => undefined },
  } as never);
});

const putVersion = (version: number, change: Partial<TemplateRecord> = {}) =>
  records.update("template", `tpl-${version}`, () => ({
    ...templateValue(`tpl-${version}`),
    purpose: "image",
    image: { key: "k", digest: digest(version) },
    image_info: `${NAME}@${digest(version)}`,
    expire_after_s: 60,
    created_at: day(version),
    updated_at: day(version),
    ...change,
  }));

const giveName = (version: number, onDay: number, pulledDigest?: string) =>
  writeImageName(
    records,
    { project: undefined, image: NAME },
    {
      id: `c${onDay}`,
      actor: "me",
      at: day(onDay),
      requestedAt: day(onDay),
      templateId: `tpl-${version}`,
      pulledDigest,
    },
  );
const pull = (version: number, onDay: number) => giveName(version, onDay, digest(version));

const find = (image: string, project?: string) =>
  templates.getImageTable().find({ project, image }).template?.template_id;

async function remove(version: number): Promise<void> {
  await records.update("template", `tpl-${version}`, () => null);
  await dropForgottenTags(records);
}

it("a name without a record means its newest conversion, for the owner alone", async () => {
  await Promise.all([putVersion(1), putVersion(2), putVersion(3, { project: "acme" })]);
  expect([find(NAME), find(NAME, "acme"), find(NAME, "other")]).toEqual([
    "tpl-2",
    "tpl-3",
    undefined,
  ]);
  expect(["tpl-1", "tpl-2"].map((id) => templates.get(id).image_names)).toEqual([[], [NAME]]);
});

it("the record of a pull stays until the withdrawn versions are gone too", async () => {
  await Promise.all([putVersion(1), putVersion(2)]);
  await pull(1, 3);
  expect(find(NAME)).toBe("tpl-1");
  await remove(1);
  expect(find(NAME)).toBeUndefined();
  await remove(2);
  expect([...records.list("tag")]).toEqual([]);
});

it("a given name whose template is deleted means the last pull, not a withdrawn version", async () => {
  await Promise.all([putVersion(1), putVersion(2), putVersion(3)]);
  await pull(1, 4);
  await giveName(3, 5);
  await remove(3);
  expect(templates.getImageTable().find({ project: undefined, image: NAME })).toMatchObject({
    template: { template_id: "tpl-1" },
    pulledDigest: digest(1),
  });
});

it("a name and its tag of a build agree after a crash between their records", async () => {
  await Promise.all([putVersion(1), putVersion(2)]);
  const change = { id: "c3", actor: "me", at: day(3), requestedAt: day(3), templateId: "tpl-1" };
  await writeImageName(
    records,
    { project: undefined, image: NAME },
    { ...change, tag: "app:stable" },
  );
  const update = records.update.bind(records);
  const crash = () => Promise.reject(new Error("crash"));
  records = { ...records, update: (...call) => update(...call).then(crash) };
  await expect(pull(2, 4)).rejects.toThrow("crash");
  expect([find(NAME), records.get("tag", "app:stable")?.template_id]).toEqual(["tpl-2", "tpl-2"]);
});

it("follows a later version without a record of its name, and the removal of the keys", async () => {
  await putVersion(1);
  await pull(1, 2);
  await putVersion(3);
  expect(find(NAME)).toBe("tpl-3");
  for (const id of ["tpl-1", "tpl-3"])
    await records.update(
      "template",
      id,
      (stored) => stored && { ...stored, image: { digest: stored.image?.digest } },
    );
  expect(find(NAME)).toBeUndefined();
});

it("only a name that was given keeps an image from expiring", async () => {
  const listReasons = () =>
    planRetention(
      { keep_last: 0, unused_ttl_ms: 0 },
      {
        templates: records.list("template"),
        tags: records.list("tag"),
        findTemplate: (id) => records.get("template", id),
        use: () => ({ count: 0, lastUsedAt: "" }),
        hasActiveJob: () => false,
        now: Date.parse(day(9)),
      },
      new Map(),
    ).map(({ kept_by }) => kept_by);
  await Promise.all([putVersion(1), putVersion(2)]);
  await pull(1, 3);
  await pull(2, 4);
  expect(listReasons()).toEqual(["", ""]);
  await giveName(1, 5);
  expect(listReasons()).toEqual([expect.stringContaining("tag "), ""]);
});

it.each([
  ["a manifest", { image_info: `${NAME}@${digest(2)}` }],
  ["an index", { image_info: `${NAME}@${digest(7)}`, variant_source: `${NAME}@${digest(2)}` }],
])("corrects the digest of %s whose tag has moved during the pull", async (_kind, converted) => {
  await putVersion(1, converted);
  expect([1, 2].map((version) => find(`${REPOSITORY}@${digest(version)}`))).toEqual([
    undefined,
    "tpl-1",
  ]);
  expect(templates.get("tpl-1")).toMatchObject({
    image: { digest: digest(2) },
    image_names: [NAME],
    warning: expect.stringContaining(`recorded as ${digest(1)}`) as string,
  });
});

it("keeps the digest of an index that the conversion confirms", async () => {
  await putVersion(1, {
    image_info: `${NAME}@${digest(7)}`,
    variant_source: `${NAME}@${digest(1)}`,
  });
  expect(find(`${REPOSITORY}@${digest(1)}`)).toBe("tpl-1");
  expect(templates.get("tpl-1").warning).not.toContain("recorded");
});

it.each([
  ["app", `${NAME}@${digest(1)}`, true],
  ["app:latest", "app + steps 19f7f059", true],
  ["app:1", "app:1 + steps 19f7f059", true],
  ["app:mine", "app:1 + steps 19f7f059", false],
  ["web", `${NAME}@${digest(1)}`, false],
])("the name %s of a template from %s hides its own source: %s", (name, image_info, expected) => {
  expect(isNamedAfterSource(name, { ...templateValue("tpl-1"), image_info })).toBe(expected);
});
