/** What the list offers for volumes in states that need a failed node or a partition. */
import { expect, test } from "vitest";
import type { VolumeInfo } from "../../../src/domain/index.ts";
import { createUiApp } from "../../support/ui-site.ts";

const AT = "2026-01-02T03:04:05.000Z";
const DATA = { name: "data", node_id: "node-a", size_bytes: 1, used_bytes: 1, created_at: AT };
const CHECKPOINT = { taken_at: AT, is_current: false, holders: ["node-b"] };

async function readRows(...changes: Partial<VolumeInfo>[]) {
  const items = changes.map((change) => ({ ...DATA, used_by: [], needed_by: [], ...change }));
  const { app } = createUiApp("empty", undefined, () => ({
    volumes: { list: async () => ({ items }) },
  }));
  const markup = await (await app.request("/ui/volumes")).text();
  return [...markup.matchAll(/<tr id="volume-[^]*?<\/tr>/g)].map(([row]) => ({
    status: /<\/svg>\s*([\w ]+)/.exec(row)?.[1],
    links: [...row.matchAll(/\shref="\/ui\/volumes\/([^"]+\/\w+)"/g)].map(([, path]) => path),
  }));
}

test.each<[Partial<VolumeInfo>, string, string[]]>([
  // A temporary guest gives up the disk.
  [{ used_by: [{ sandbox_id: "sb-1", read_only: false }] }, "Free", ["data/delete"]],
  [{ use_unknown_on: ["node-b"] }, "Use unknown", []],
  [{ unreachable: true }, "Unreachable", ["data/delete"]],
  [{ unreachable: true, checkpoint: CHECKPOINT }, "Unreachable", ["data/recover", "data/delete"]],
])("a volume with %j is %s, and offers %j", async (change, status, links) => {
  expect(await readRows(change)).toEqual([{ status, links }]);
});

test("volumes of one name are told apart by their nodes", async () => {
  expect(await readRows({}, { node_id: "node-b" })).toMatchObject([
    { links: ["data%40node-a/delete"] },
    { links: expect.arrayContaining(["data%40node-b/delete"]) as string[] },
  ]);
});
