/** Tests the versions of a node's own facts. */
import { expect, it } from "vitest";
import { createFacts } from "../../../../../src/daemon/control/records/records.ts";
import type { Catalog, Entry } from "../../../../../src/domain/index.ts";
import { openMemoryCatalog } from "../../../../support/snapshot-node.ts";
import { Intake } from "../../../../../src/gossip/sync/intake.ts";
import { toWire } from "../../../../../src/gossip/sync/messages.ts";
import { manualClock, recordedLog } from "../../../../support/storage.ts";

const refs = (count: number) => ({ template_id: "tpl-1", count, sandboxes: [] });

it.each([1_000, 0, -60_000])(
  "what was told and lost with the host is superseded by the next life's first word, its clock %i ms on",
  async (passedMs) => {
    const clock = manualClock();
    const kept = await openMemoryCatalog();
    const reported = await openMemoryCatalog();
    const before = createFacts(reported, clock, "a");
    await before.put("refs", "tpl-1", refs(1));
    await kept.merge([...reported.list("refs")]);
    // The fact was published but never flushed here, as after a power loss.
    await before.put("refs", "tpl-1", refs(2));
    const lost = reported.get("a", "refs", "tpl-1");
    clock.time += passedMs;
    const after = createFacts(kept, clock, "a");
    await after.put("refs", "tpl-1", refs(3));
    const news = kept.get("a", "refs", "tpl-1");
    expect(news?.version).toBeGreaterThan(lost?.version ?? 0);
    expect(await reported.merge([news!])).toHaveLength(1);
    expect(reported.get("a", "refs", "tpl-1")?.value?.count).toBe(3);
  },
);

it("uses no version twice if the host crashes twice behind a clock that was set back", async () => {
  const clock = manualClock();
  const disk = await openMemoryCatalog();
  await createFacts(disk, clock, "a").put("refs", "tpl-1", refs(1));
  clock.time -= 60_000;
  const published = await openMemoryCatalog();
  const merge: Catalog["merge"] = async (entries, options) => {
    if (options?.sync !== false) await disk.merge(entries);
    return published.merge(entries);
  };
  const catalog = { get: disk.get.bind(disk), merge } as Catalog;
  for (const count of [2, 3])
    await createFacts(catalog, clock, "a").put("refs", "tpl-1", refs(count), { sync: false });
  expect(published.get("a", "refs", "tpl-1")?.value).toEqual(refs(3));
});

it("a node that has forgotten a published fact writes a newer version, once", async () => {
  const clock = manualClock();
  const catalog = await openMemoryCatalog();
  const facts = createFacts(catalog, clock, "a");
  const reported: Promise<void>[] = [];
  const intake = new Intake({
    catalog,
    clock,
    log: recordedLog(),
    members: { self: "a", has: () => true },
    onForgotten: (entry: Entry) => void reported.push(facts.restate(entry)),
  } as never);
  const address = { owner: "a", kind: "refs", id: "tpl-1" } as const;
  const heard: Entry = { ...address, version: 2_000_000_000_000, value: refs(2) };
  expect(intake.check([toWire(heard)], "b", undefined).good).toEqual([]);
  expect(intake.check([toWire(heard)], "c", undefined).good).toEqual([]);
  expect(reported).toHaveLength(1);
  await reported[0];
  const after = catalog.get("a", "refs", "tpl-1");
  expect(after).toEqual({ ...address, version: heard.version + 1 });
  // A fact that is still true is published again unchanged.
  await facts.put("refs", "tpl-1", refs(1));
  await facts.restate({ ...heard, version: heard.version + 9 });
  expect(catalog.get("a", "refs", "tpl-1")).toMatchObject({
    version: heard.version + 10,
    value: refs(1),
  });
});
