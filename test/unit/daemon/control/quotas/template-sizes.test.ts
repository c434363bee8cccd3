import { expect, test } from "vitest";
import {
  TemplateSizes,
  type TemplateSizeDeps,
} from "../../../../../src/daemon/control/quotas/template-sizes.ts";
import { FEATURES } from "../../../../../src/domain/index.ts";

function createProject() {
  const values = new Map<string, unknown>();
  const listeners: ((entry: { kind: string; id: string }) => void)[] = [];
  const facts: { features: readonly string[] }[] = [{ features: FEATURES }];
  const put = (kind: string, id: string, value: unknown) => {
    values.set(`${kind} ${id}`, value);
    for (const listener of listeners) listener({ kind, id });
  };
  const sizes = new TemplateSizes({
    nodes: { all: () => facts },
    catalog: {
      subscribe: (listener: (typeof listeners)[number]) => listeners.push(listener),
      get: (_owner: string, kind: string, id: string) => ({ value: values.get(`${kind} ${id}`) }),
      list: () => [],
    },
  } as unknown as TemplateSizeDeps);
  const list = () => sizes.list("acme").map(({ bytes }) => bytes);
  expect(list()).toEqual([]);
  const addImage = (id: string) => {
    const parts = [
      { key: "base", bytes: 100 },
      { key: id, bytes: 5 },
    ];
    put("artifact", id, { artifact_id: id, digest: id, data_bytes: 105, parts });
    const record = { template_id: id, artifact_id: id, created_at: id, project: "acme" };
    put("template", id, { ...record, kind: "template", on_demand: true, request: {} });
  };
  return { facts, put, list, addImage };
}

test("the oldest image pays for a common base, and the next one after its deletion", () => {
  const { put, list, addImage } = createProject();
  for (const id of ["a", "b"]) addImage(id);
  expect(list()).toEqual([105, 5]);
  put("template", "a", undefined);
  expect(list()).toEqual([105]);
});

test("each image counts whole as long as a node of 0.3.0 would count it so", () => {
  const { facts, list, addImage } = createProject();
  for (const id of ["a", "b"]) addImage(id);
  facts.push({ features: ["containers"] });
  expect(list()).toEqual([105, 105]);
  facts.pop();
  expect(list()).toEqual([105, 5]);
});
