import { expect, test } from "vitest";
import {
  NodeLosses,
  type NodeLossDeps,
} from "../../../../../src/daemon/control/cluster/node-losses.ts";
import { itemRecordId } from "../../../../../src/daemon/control/inventory/saved-index.ts";
import {
  addLoss,
  countLost,
  findLoss,
  isSandboxSummary,
  lossSummary,
  lostNames,
  toLostItem,
  volumeKey,
  withoutReturned,
  type InventoryItem,
  type LossReport,
  type LostItem,
  type SavedMark,
} from "../../../../../src/domain/index.ts";

const AT = "2027-01-01T00:00:00.000Z";

const sandbox = (sandbox_id: string, more = {}): InventoryItem => ({
  sandbox_id,
  node_id: "c",
  template_id: "t",
  status: "PAUSED",
  created_at: AT,
  ...more,
});
const volume = (name: string): InventoryItem => ({
  name,
  node_id: "c",
  size_bytes: 1,
  created_at: AT,
});
const saved = (item: InventoryItem, holders: string[], more: Partial<SavedMark> = {}) => {
  const mark = { item, holders, is_current: true, taken_at: AT, volumes: [], ...more };
  return [itemRecordId(item), { node_id: item.node_id, saved: mark }] as const;
};

/** Finds what the members a, b and c lose with c. */
function find(
  items: readonly InventoryItem[],
  records: readonly ReturnType<typeof saved>[],
  isCounted?: (nodeId: string) => boolean,
) {
  const sandboxes = items.filter(isSandboxSummary);
  const volumes = items.flatMap((one) => (isSandboxSummary(one) ? [] : one));
  const deps = {
    nodes: { isMember: (id: string) => ["a", "b", "c"].includes(id) },
    records: { list: () => [] },
    inventory: {
      saved: { list: () => records },
      hasExpired: (item: InventoryItem) => "expiry" in item,
      expiredSandboxes: () => [],
      sandboxes: (id: string) => sandboxes.filter(({ node_id }) => node_id === id),
      volumes: (id: string) => volumes.filter(({ node_id }) => node_id === id),
      findSandboxes: (id: string) => sandboxes.filter(({ sandbox_id }) => sandbox_id === id),
      findVolumes: (key: string) => volumes.filter((one) => volumeKey(one) === key),
    },
  };
  return new NodeLosses(deps as unknown as NodeLossDeps).list("c", isCounted).map(toLostItem);
}

test("a current copy on a member or in the bucket keeps a sandbox and its volumes", () => {
  const [first, second] = [sandbox("first"), sandbox("second")];
  const records = [saved(first, ["a"], { volumes: ["data"] }), saved(second, ["bucket:x"])];
  expect(find([first, second, volume("data")], records)).toEqual([]);
});

test("an outdated copy loses the later changes, and a copy on a former member counts for nothing", () => {
  const [ran, stranded] = [sandbox("ran"), sandbox("stranded")];
  const records = [saved(ran, ["a"], { is_current: false }), saved(stranded, ["gone"])];
  expect(find([ran, stranded, volume("data")], records)).toEqual([
    { kind: "volume", id: "data" },
    { kind: "sandbox", id: "stranded" },
    { kind: "sandbox", id: "ran", copied_at: AT },
  ]);
});

test("the last copy of another node's sandbox is lost only if that node is gone too", () => {
  const records = ["a", "gone"].map((node_id) => saved(sandbox(node_id, { node_id }), ["c"]));
  expect(find([], records)).toEqual([{ kind: "sandbox", id: "gone" }]);
});

test("copies on members that do not count keep nothing", () => {
  const box = sandbox("box");
  expect(find([box], [saved(box, ["b"])], (id) => id !== "b")).toHaveLength(1);
});

test("nothing is lost with a temporary guest, or with a sandbox that has moved on", () => {
  const moved = [sandbox("moved"), sandbox("moved", { node_id: "a", move_count: 1 })];
  expect(find([sandbox("lease", { purpose: "lease" }), ...moved], [])).toEqual([]);
});

test("the changes of a durable sandbox that has timed out are no loss", () => {
  const ran = sandbox("ran", { expiry: { at: 0 } });
  expect(find([ran], [saved(ran, ["a"], { is_current: false })])).toEqual([]);
});

const toReport = (node_id: string, items: LostItem[]): LossReport => ({
  node_id,
  at: AT,
  cause: "replaced",
  counts: countLost(items),
  items,
});

test("older reports give up their names first, and keep their counts", () => {
  const items = Array.from({ length: 400 }, (_, id) => ({ kind: "sandbox", id: `sb-${id}` }));
  const [older, newer] = addLoss([toReport("a", items)], toReport("b", items));
  expect([older?.items.length, newer?.items.length]).toEqual([100, 400]);
  expect(lossSummary(older!)).toContain("400 sandboxes");
  expect(lostNames(older!, Infinity).at(-1)).toBe("and 300 more");
});

test("accepted losses displace no other report", () => {
  const first = toReport("a", [{ kind: "volume", id: "data" }]);
  const items = Array.from({ length: 20 }, (_, id) => ({ kind: "sandbox", id: `sb-${id}` }));
  let reports = [first];
  for (let host = 0; host < 60; host++)
    reports = addLoss(reports, { ...toReport(`spot-${host}`, items), cause: "absent" });
  expect(reports).toHaveLength(50);
  expect([reports[0], reports.at(-1)]).toMatchObject([first, { node_id: "spot-59", items }]);
});

test("a report drops the objects that have returned, and ends with the last", () => {
  const data = { kind: "volume", id: "data" };
  const report = toReport("a", [data, { kind: "sandbox", id: "box" }]);
  expect(withoutReturned(report, () => false)).toBe(report);
  expect(withoutReturned(report, ({ id }) => id === "box")).toEqual(toReport("a", [data]));
  expect(withoutReturned(report, () => true)).toBeUndefined();
});

test("a project's caller finds only the losses of its project, and nobody finds what has a copy", () => {
  const reports = [
    toReport("c", [
      { kind: "sandbox", id: "sb-1", name: "work", project: "acme" },
      { kind: "sandbox", id: "sb-2", copied_at: AT },
      { kind: "volume", id: "data", project: "acme" },
    ]),
  ];
  const keys = ["sb-1", "acme/sb-1", "acme/work", "other/sb-1", "work", "sb-2", "acme/data"];
  expect(keys.filter((key) => findLoss(reports, "sandbox", key))).toEqual(keys.slice(0, 3));
  expect(["data", "acme/data"].filter((key) => findLoss(reports, "volume", key))).toEqual([
    "acme/data",
  ]);
});
