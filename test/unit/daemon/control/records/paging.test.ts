/** Pages of a list show each item once, whatever changes while they are read. */
import { beforeEach, describe, expect, it } from "vitest";
import { selectSandboxes, type Page, type RecordKind } from "../../../../../src/domain/index.ts";
import {
  aNode,
  aRef,
  aSandbox,
  withMethods,
  type Methods,
} from "../../../../support/fake-http-service.ts";
import {
  artifactRecord,
  catalogServices,
  jobRecord,
} from "../../../../support/catalog-services.ts";
import { templateValue } from "../../../../support/storage.ts";

const IDS = ["a", "b", "c", "d", "e", "f", "g"];
const at = (index: number): string => `2026-01-02T00:00:0${index}.000Z`;
const TOUCHED = "2027-01-01T00:00:00.000Z";

let node: Awaited<ReturnType<typeof catalogServices>>;
beforeEach(async () => {
  node = await catalogServices(IDS.map((id) => aNode({ node_id: id, node_ip: `10.0.0.${id}` })));
  api = node.api().app;
});

let api: ReturnType<typeof node.api>["app"];
const get = async (path: string): Promise<Response> =>
  api.fetch(new Request(`http://localhost${path}`, { headers: { host: "localhost" } }));

async function fetchPage(path: string, token?: string): Promise<Page<Record<string, unknown>>> {
  const next = token === undefined ? "" : `&next_token=${encodeURIComponent(token)}`;
  const url = `${path}${path.includes("?") ? "&" : "?"}limit=3${next}`;
  const response = await get(url);
  const body = (await response.json()) as Page<Record<string, unknown>>;
  expect([response.status, body]).toMatchObject([200, {}]);
  return body;
}

async function readAll(path: string, id: string, between: () => Promise<unknown>) {
  const seen: unknown[] = [];
  let token: string | undefined;
  do {
    const page = await fetchPage(path, token);
    seen.push(...page.items.map((item) => item[id]));
    token = page.next_token;
    await between();
  } while (token !== undefined);
  return seen;
}

const records: [string, RecordKind, string, (id: string, index: number) => object][] = [
  [
    "/v1/templates",
    "template",
    "template_id",
    (id, index) => ({
      ...templateValue(id),
      created_at: at(index),
    }),
  ],
  [
    "/v1/snapshots",
    "template",
    "snapshot_id",
    (id, index) => ({
      ...templateValue(id),
      kind: "snapshot",
      created_at: at(index),
    }),
  ],
  ["/v1/jobs", "job", "job_id", (id, index) => jobRecord(id, { created_at: at(index) })],
  ["/v1/artifacts", "artifact", "artifact_id", (id) => artifactRecord(id)],
  [
    "/v1/tags",
    "tag",
    "name",
    (name, index) => ({
      name,
      template_id: "t",
      history: [],
      created_at: at(index),
      updated_at: at(index),
    }),
  ],
];

/** Lists leave out a tag whose template is gone. */
const putTaggedTemplate = () => node.records.update("template", "t", () => templateValue("t"));

describe.each(records)("%s", (path, kind, id, make) => {
  const put = (key: string, value: object | null) =>
    node.records.update(kind, key, () => value as never);

  beforeEach(async () => {
    if (kind === "tag") await putTaggedTemplate();
  });

  it("shows every item once, though each one changes between two pages", async () => {
    for (const [index, key] of IDS.entries()) await put(key, make(key, index));
    const touch = async () => {
      for (const [index, key] of IDS.entries()) {
        await put(key, { ...make(key, index), updated_at: TOUCHED });
      }
    };
    const seen = await readAll(path, id, touch);
    const isNewestFirst = !["artifact", "tag"].includes(kind);
    expect(seen).toEqual(isNewestFirst ? [...IDS].reverse() : IDS);
  });

  it("continues where the last item of a page was deleted", async () => {
    for (const [index, key] of IDS.entries()) await put(key, make(key, index));
    const first = await fetchPage(path);
    const last = String(first.items.at(-1)?.[id]);
    await put(last, null);
    const second = await fetchPage(path, first.next_token);
    const order = IDS.indexOf(last) === 2 ? ["d", "e", "f"] : ["d", "c", "b"];
    expect(second.items.map((item) => item[id])).toEqual(order);
  });
});

const small: [string, string, Methods][] = [
  ["/v1/nodes", "node_id", {}],
  [
    "/v1/sandboxes",
    "sandbox_id",
    {
      sandboxes: {
        list: async (filter = {}) =>
          selectSandboxes(
            IDS.map((id, index) => aSandbox({ sandbox_id: id, created_at: at(index) })),
            filter,
          ),
      },
    },
  ],
  [
    "/v1/snapshots/a/runtime-refs",
    "sandbox_id",
    {
      refs: {
        list: async () => ({
          items: IDS.map((id, index) => aRef({ id: index + 8, sandbox_id: id })),
          count: 7,
          unanswered: [],
        }),
      },
    },
  ],
];

it.each(small)("%s has pages on request, and is whole otherwise", async (path, id, over) => {
  api = node.api({ services: withMethods(node.services, over) }).app;
  const response = await get(path);
  const whole = (await response.json()) as Page<Record<string, unknown>>;
  expect(whole.items).toHaveLength(IDS.length);
  expect(whole.next_token).toBeUndefined();
  const seen = await readAll(path, id, async () => undefined);
  expect([...seen].sort()).toEqual(IDS);
});

describe("a template that is being built", () => {
  it("keeps its position when it gets its record", async () => {
    for (const [index, key] of IDS.entries()) {
      const job = { template_id: key, created_at: at(index), status: "RUNNING" as const };
      await node.records.update("job", `job-${key}`, () => jobRecord(`job-${key}`, job));
    }
    const seen = await readAll("/v1/templates", "template_id", async () => {
      for (const [index, key] of IDS.entries()) {
        const value = { ...templateValue(key), created_at: at(index), updated_at: TOUCHED };
        await node.records.update("template", key, () => value);
      }
    });
    expect(seen).toEqual([...IDS].reverse());
  });
});

describe("tokens of the released version", () => {
  const token = (key: string) => Buffer.from(key).toString("base64url");

  it.each([
    ["/v1/templates", token(`${at(3)}/d`)],
    ["/v1/snapshots", "20"],
  ])("are refused by %s with the advice to start again", async (path, old) => {
    const url = `${path}?next_token=${old}`;
    const response = await get(url);
    expect([response.status, await response.json()]).toMatchObject([
      400,
      {
        code: "invalid_request",
        detail: expect.stringContaining("from its start again") as string,
      },
    ]);
  });

  it.each(["/v1/jobs", "/v1/tags"])("still work for %s", async (path) => {
    await putTaggedTemplate();
    for (const [index, key] of IDS.entries()) {
      const times = { created_at: at(index), updated_at: at(index) };
      await node.records.update("job", key, () => jobRecord(key, times));
      const tag = { name: key, template_id: "t", history: [], ...times };
      await node.records.update("tag", key, () => tag);
    }
    const isJobs = path === "/v1/jobs";
    const page = await fetchPage(path, isJobs ? token(`${at(3)}/d`) : "d");
    const expected = isJobs ? ["c", "b", "a"] : ["e", "f", "g"];
    expect(page.items.map((one) => one["job_id"] ?? one["name"])).toEqual(expected);
  });
});

describe("filters", () => {
  beforeEach(async () => {
    for (const key of ["one", "two"]) {
      const template_id = `tpl-${key}`;
      const value = { ...templateValue(template_id), display_name: key };
      await node.records.update("template", template_id, () => value);
      await node.records.update("job", key, () => jobRecord(key, { template_id }));
      const tag = { name: `tag-${key}`, template_id, history: [], created_at: "", updated_at: "" };
      await node.records.update("tag", tag.name, () => tag);
    }
    await node.records.update("template", "snap-1", () => ({
      ...templateValue("snap-1"),
      kind: "snapshot" as const,
      parent_id: "tpl-one",
    }));
    const tag = { name: "frozen", template_id: "snap-1", history: [] };
    const times = { created_at: "", updated_at: "" };
    await node.records.update("tag", "frozen", () => ({ ...tag, ...times }));
  });

  it.each([
    ["/v1/jobs?template_id=tpl-one", ["one"]],
    ["/v1/jobs?template_id=one", ["one"]],
    ["/v1/jobs?template_id=tag-two", ["two"]],
    ["/v1/jobs?template_id=gone", []],
    ["/v1/snapshots?snapshot_id=frozen", ["snap-1"]],
    ["/v1/snapshots?snapshot_id=SNAP-1", ["snap-1"]],
  ])("%s finds %j", async (path, found) => {
    const { items } = await fetchPage(path);
    expect(items.map((one) => one["job_id"] ?? one["snapshot_id"])).toEqual(found);
  });

  it.each(["one", "tag-one", "frozen", "snap-1"])("a family tree is found by %s", async (id) => {
    const response = await get(`/v1/lineage?id=${id}`);
    const { items } = (await response.json()) as Page<Record<string, unknown>>;
    expect(items.map((one) => one["id"])).toEqual(["tpl-one", "snap-1"]);
  });

  it.each(["b", "10.0.0.b"])("a node is found by %s", async (id) => {
    const response = await get(`/v1/nodes/${id}`);
    expect(await response.json()).toMatchObject({ node_id: "b" });
  });

  it.each([
    ["/v1/templates?status=OK", "one of PENDING, CREATING, READY, PARTIALLY_READY, FAILED"],
    ["/v1/jobs?status=DONE", "one of PENDING, RUNNING, READY, FAILED"],
    ["/v1/snapshots?status=x", "one of PENDING, CREATING, READY"],
    ["/v1/templates?state=READY", "did you mean status?"],
    ["/v1/templates?before=1", "known: limit, next_token, status, label, text"],
    ["/v1/cluster?x=1", "known: none"],
  ])("%s is refused with what is possible", async (path, possible) => {
    const response = await get(path);
    const { detail } = (await response.json()) as { detail: string };
    expect([response.status, detail]).toEqual([400, expect.stringContaining(possible)]);
  });
});
