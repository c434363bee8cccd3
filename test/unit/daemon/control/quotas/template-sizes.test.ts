import { expect, test } from "vitest";
import {
  TemplateSizes,
  type TemplateSizeDeps,
} from "../../../../../src/daemon/control/quotas/template-sizes.ts";

function createProject() {
  const values = new Map<string, unknown>();
  const listeners: ((entry: { kind: string; id: string }) => void)[] = [];
  const put = (kind: string, id: string, value: unknown) => {
    values.set(`${kind} ${id}`, value);
    for (const listener of listeners) listener({ kind, id });
  };
  const sizes = new TemplateSizes({
    nodes: { all: () => [] },
    catalog: {
      subscribe: (listener: (typeof listeners)[number]) => listeners.push(listener),
      get: (_owner: string, kind: string, id: string) => ({ value: values.get(`${kind} ${id}`) }),
      index: () => ({
        list: () =>
          [...values].flatMap(([key, value]) => (key.startsWith("template") ? (value ?? []) : [])),
      }),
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
  return { put, list, addImage };
}

test("the oldest image pays for a common base, and the next one after its deletion", () => {
  const { put, list, addImage } = createProject();
  for (const id of ["a", "b"]) addImage(id);
  expect(list()).toEqual([105, 5]);
  put("template", "a", undefined);
  expect(list()).toEqual([105]);
});
