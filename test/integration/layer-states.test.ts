/** A conversion that continues from saved states gives what a fresh conversion into a file gives. */
import { expect, it } from "vitest";
import { createRootfsBuilder } from "../../src/images/rootfs-builder.ts";
import {
  chunkHash,
  chunkName,
  type LayerState,
  type RootfsBuildProgress,
} from "../../src/domain/index.ts";
import { makeCertificate } from "../support/certificates.ts";
import { Dice } from "../support/dice.ts";
import { sha256 } from "../support/layers.ts";
import { describeResult, setUpConversions, toLayer } from "../support/packed-conversions.ts";
import { damageChunk } from "../support/packs.ts";
import { RandomLayers } from "../support/random-layers.ts";
import { realClock } from "../support/real-clock.ts";
import { createImage } from "../support/resolved-image.ts";
import { SEED } from "../support/seed.ts";
import { TarBuilder } from "../support/tar-builder.ts";

const { store, builder, convert, convertToFile, findMarks } = setUpConversions();
const caPem = Buffer.from(makeCertificate("cube egress root"));

const seeds = Array.from({ length: 20 }, (_, at) => SEED * 1_000 + at);

it.each(seeds)("equals a fresh conversion after each of the random layers %i", async (seed) => {
  const dice = new Dice(seed);
  const random = new RandomLayers(dice);
  const bundle = new TarBuilder().file("etc/ssl/certs/ca-certificates.crt", "# none\n").build();
  const tars = [bundle, ...Array.from({ length: 5 }, () => random.next())];
  const layers = tars.map(toLayer);
  const options = { inject: dice.pick([{}, { caPem }, { caPem, envd: Buffer.from("agent") }]) };
  const fresh = describeResult(await convertToFile(createImage(layers).image, options));

  // Each state comes from another image, which has continued from the states before it.
  let states: LayerState[] = [];
  const partBytes = new Set<string>();
  for (let cut = 0; cut <= layers.length; cut++) {
    const base = createImage(layers.slice(0, cut), sha256(Buffer.from(`base ${cut}`)));
    ({ states } = await convert(base.image, states, { freeBytes: 1_000_000 }));
    expect(states).toHaveLength(cut);
    const { image, opened } = createImage(layers);
    const result = await convert(image, states, options);
    expect(opened).toEqual([...layers.keys()].slice(cut));
    expect(describeResult(result)).toEqual(fresh);
    expect(findMarks(result.manifest)).toEqual(random.liveMarks);
    partBytes.add(result.partBytes.join());
  }
  expect(partBytes.size).toBe(1);
});

it.each(seeds.slice(0, 8))(
  "leaves no trace of an image in the next on its base %i",
  async (seed) => {
    const random = new RandomLayers(new Dice(seed));
    const [bottom, ...others] = Array.from({ length: 4 }, () => toLayer(random.next()));
    const base = [bottom!, others[0]!];
    const { states } = await convert(createImage(base).image, []);
    const emptying = toLayer(new TarBuilder().file(".wh..wh..opq").build());
    for (const own of [others.slice(1), [emptying], [], others.slice(1, 2)]) {
      const { image } = createImage([...base, ...own]);
      expect(describeResult(await convert(image, states))).toEqual(
        describeResult(await convertToFile(image)),
      );
    }
  },
);

const lower = toLayer(new TarBuilder().file("a", "lower").file("b", "too").build());
const upper = toLayer(new TarBuilder().file("c", "upper").build());

it("continues after a layer whose log has many chunks and whose file has many extents", async () => {
  const dice = new Dice(SEED);
  const tar = new TarBuilder().file("large", Buffer.alloc(135_000_000, "spans two groups"));
  for (let at = 0; at < 9_000; at++) tar.file(`d${at % 50}/${dice.bytes(20).toString("hex")}`);
  const blob = tar.build();
  const layers = [{ blob, diffId: sha256(blob) }, upper];
  const { states } = await convert(createImage(layers.slice(0, 1)).image, []);
  const { image } = createImage(layers);
  expect((await convert(image, states)).digest).toBe((await convertToFile(image)).digest);
});

it("counts skipped layers as done, and for the limits", async () => {
  const limited = createRootfsBuilder({
    clock: realClock,
    threadEntry: null,
    limits: { entries: 2 },
  });
  const { states } = await convert(createImage([lower]).image, [], {}, limited);
  const seen: RootfsBuildProgress[] = [];
  const options = { onProgress: (progress: RootfsBuildProgress) => seen.push(progress) };
  await expect(
    convert(createImage([lower, upper]).image, states, options, limited),
  ).rejects.toMatchObject({ code: "image_too_large", meta: { reason: "too_many_entries" } });
  expect(seen[0]).toMatchObject({ completedLayers: 1, downloadedBytes: lower.blob.length });
});

it("has other keys for another project, lower layer or limit, and none above an unverified layer", () => {
  const { listKeys } = builder.packed;
  const { image } = createImage([lower, upper]);
  const limited = createRootfsBuilder({ clock: realClock, limits: { entries: 2 } });
  const keys = [
    ...listKeys(image, undefined),
    ...listKeys(image, "a"),
    ...listKeys(image, "b"),
    ...listKeys(createImage([upper, upper]).image, "a"),
    ...limited.packed.listKeys(image, "a"),
  ];
  expect(new Set(keys).size).toBe(10);
  const unverified = createImage([lower, { ...upper, diffId: "" }, upper]).image;
  expect(listKeys(unverified, "a")).toEqual(listKeys(image, "a").slice(0, 1));
});

it("saves no state of a layer that does not match its diff id", async () => {
  const { image } = createImage([lower, { ...upper, diffId: lower.diffId }]);
  const session = store.begin({ reuses: true });
  const saved: number[] = [];
  const output = { ticket: session.ticket, keys: builder.packed.listKeys(image, "a"), states: [] };
  const hooks = { onEntries: () => undefined, onState: (layer: number) => saved.push(layer) };
  await expect(builder.packed.build(image, output, hooks)).rejects.toMatchObject({
    code: "image_digest_mismatch",
  });
  session.close();
  expect(saved).toEqual([0]);
});

it("refuses a state of another layer, a changed list of chunks, and a damaged chunk", async () => {
  const { image } = createImage([toLayer(new TarBuilder().file("own", "content").build()), upper]);
  const [first, second] = (await convert(image, [])).states as [LayerState, LayerState];
  const damaged = { code: "artifact_corrupt", meta: { layer: 0 } };
  await expect(convert(image, [second])).rejects.toMatchObject(damaged);
  const hashes = Buffer.concat([chunkHash(first, 0), chunkHash(second, 1)]);
  await expect(convert(image, [{ ...first, hashes }])).rejects.toMatchObject(damaged);
  damageChunk(store.dir, chunkName(first, 1));
  await expect(convert(image, [first])).rejects.toMatchObject({ code: "artifact_corrupt" });
});
