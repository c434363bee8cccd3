import { expect, test } from "vitest";
import { ChangeMirror, ChangeSource, type Changes } from "../../../../src/domain/index.ts";

function setUp() {
  const table = new Map([
    ["a", { size: 1 }],
    ["b", { size: 2 }],
  ]);
  const world = { source: new ChangeSource<{ size: number }>(), losesResponse: false };
  const sent: Changes<{ size: number }>[] = [];
  const mirror = new ChangeMirror<{ size: number }>();
  const read = () =>
    mirror.read(async ({ isFull }) => {
      const changes = world.source.take(structuredClone(table), isFull);
      if (world.losesResponse) throw new Error("lost");
      sent.push(changes);
      return changes;
    });
  return { table, world, sent, read };
}

test("only what has changed is sent, and an earlier result stays as it was", async () => {
  const { table, sent, read } = setUp();
  const first = await read();
  expect(await read()).toEqual(table);
  table.set("a", { size: 3 }).delete("b");
  expect(await read()).toEqual(table);
  expect(sent.slice(1)).toEqual([
    { changed: [], removed: [], size: 2 },
    { changed: [["a", { size: 3 }]], removed: ["b"], size: 1 },
  ]);
  expect([...first.values()]).toEqual([{ size: 1 }, { size: 2 }]);
});

test("a lost response loses no change", async () => {
  const { table, world, read } = setUp();
  await read();
  table.set("a", { size: 3 });
  world.losesResponse = true;
  await expect(read()).rejects.toThrow("lost");
  world.losesResponse = false;
  expect(await read()).toEqual(table);
});

test("an entry that was removed while the source was replaced is noticed", async () => {
  const { table, world, read } = setUp();
  await read();
  table.set("c", { size: 4 }).delete("b");
  world.source = new ChangeSource();
  expect(await read()).toEqual(table);
});
