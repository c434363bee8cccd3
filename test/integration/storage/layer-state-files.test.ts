/** Which states of layers a collection keeps. */
import { expect, it } from "vitest";
import { PackWriter } from "../../../src/formats/packs/pack-writer.ts";
import { FileLayerStates } from "../../../src/storage/index.ts";
import { measurePacks, numberedChunks, openPackingStore, putChunks } from "../../support/packs.ts";
import { createManifest, createSidecar, withFolder } from "../../support/storage.ts";

const KEY = "a".repeat(32);
const HOUR_MS = 3_600_000;

/** Saves a state with the chunks 1 and 2, during a use that the caller ends. */
async function open(root: string) {
  const store = await openPackingStore(root);
  const { packed } = store;
  const time = { aheadMs: 0 };
  const states = new FileLayerStates({
    store,
    packed,
    clock: { now: () => Date.now() + time.aheadMs },
  });
  const use = states.use([KEY]);
  const session = packed.begin();
  const writer = new PackWriter(session.ticket);
  putChunks(writer, numberedChunks([1, 2]));
  await session.add(writer.takeEntries());
  await states.save(KEY, createManifest(numberedChunks([1, 2])));
  writer.close();
  session.close();
  const survives = async (isThorough = false) => {
    await packed.collect({ isThorough });
    const isKept = (await states.read(KEY)) !== undefined;
    expect(measurePacks(packed.dir) > 2 * 65_536).toBe(isKept);
    return isKept;
  };
  return { store, time, use, survives };
}

it.each(["an hour", "a thorough collection"])(
  "keeps an unfinished conversion's state until %s",
  (end) =>
    withFolder(async (root) => {
      const { time, use, survives } = await open(root);
      expect(await survives(true)).toBe(true);
      use.end(false);
      expect(await survives()).toBe(true);
      if (end === "an hour") time.aheadMs = HOUR_MS + 1_000;
      expect(await survives(end !== "an hour")).toBe(false);
    }),
);

it("keeps a state until the last image that lists it is removed, and counts it for that image", () =>
  withFolder(async (root) => {
    const { store, use, survives } = await open(root);
    const publish = async (id: string, chunks: number[]) => {
      const manifest = createManifest(numberedChunks(chunks));
      const artifact = { ...createSidecar(id, manifest).artifact, parts: [{ key: KEY, bytes: 1 }] };
      return (await store.packed.publish(manifest, { artifact })).digest;
    };
    await publish("rfs-one", [1]);
    const last = await publish("rfs-two", [1, 0]);
    use.end(true);
    expect(await survives(true)).toBe(true);
    expect(store.diskBytes(last)).toBe(0);
    await store.remove("rfs-one");
    expect(await survives(true)).toBe(true);
    expect(store.diskBytes(last)).toBeGreaterThan(2 * 65_536);
    await store.remove("rfs-two");
    expect(await survives()).toBe(false);
  }));
