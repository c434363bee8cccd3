/** Format 2 has the files of format 1, shares its base's metadata, and continues from any states. */
import { spawnSync } from "node:child_process";
import { readdirSync, rmSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import {
  chunkName,
  listDataChunks,
  type ChunkManifest,
  type LayerState,
  type ResolvedImage,
  type RootfsBuildOptions,
} from "../../src/domain/index.ts";
import { makeCertificate } from "../support/certificates.ts";
import { Dice } from "../support/dice.ts";
import { sha256 } from "../support/layers.ts";
import { describeResult, setUpConversions, toLayer } from "../support/packed-conversions.ts";
import { damageChunk } from "../support/packs.ts";
import { RandomLayers } from "../support/random-layers.ts";
import { createImage } from "../support/resolved-image.ts";
import { SEED } from "../support/seed.ts";
import { TarBuilder } from "../support/tar-builder.ts";
import { CLEAN, fsck, mounted } from "./ext4/image-builder.ts";

const { dir, store, builder, convert, findMarks } = setUpConversions();
const caPem = Buffer.from(makeCertificate("cube egress root"));
const SECOND = { format: 2 } as const;
/** The archive has all content, metadata and hard links. */
const HASH_TREE = `tar -C $M --sort=name --numeric-owner --xattrs --xattrs-include='*' \
  --pax-option=exthdr.name=x -c . | md5sum`;

/** Makes a whole file, checks it, and lets the kernel read it. */
async function inspect(image: ResolvedImage, options: RootfsBuildOptions) {
  const path = join(dir, "whole.ext4");
  const result = describeResult(await builder.build(image, path, { ...options, sync: false }));
  try {
    expect(fsck(path)).toEqual(CLEAN);
    return { result, tree: mounted(path, "ro", `set -o pipefail; ${HASH_TREE}`) };
  } finally {
    rmSync(path);
  }
}

/** @returns the results of fresh conversions, by format */
async function compareFormats(image: ResolvedImage, options: RootfsBuildOptions = {}) {
  const first = await inspect(image, options);
  const second = await inspect(image, { ...options, ...SECOND });
  const { digest, sizeBytes } = second.result;
  expect(second).toEqual({ tree: first.tree, result: { ...first.result, digest, sizeBytes } });
  return { 1: first.result, 2: second.result };
}

/** Empty files spread the nodes of the random layers over several chunks of inodes. */
function makePadding(name: string, count: number): Buffer {
  const tar = new TarBuilder();
  for (let at = 0; at < count; at++) tar.file(`${name}/padding-${at}`);
  return tar.build();
}

function makeRandomImage(seed: number) {
  const dice = new Dice(seed);
  const random = new RandomLayers(dice);
  const bundle = new TarBuilder().file("etc/ssl/certs/ca-certificates.crt", "# none\n").build();
  const pad = (name: string) => makePadding(name, dice.pick([0, 240, 600]));
  const next = () => random.next();
  const tars = [bundle, pad("d0"), next(), next(), pad("d1/d4"), next(), next(), next()];
  return { dice, random, layers: tars.map(toLayer) };
}

const seeds = Array.from({ length: 3 }, (_, at) => SEED * 1_000 + at);

it.each(seeds)("gives each format's bytes from the states of either format %i", async (seed) => {
  const { dice, random, layers } = makeRandomImage(seed);
  const inject = dice.pick([{}, { caPem }, { caPem, envd: Buffer.from("agent") }]);
  const fresh = await compareFormats(createImage(layers).image, { inject });
  let states: LayerState[] = [];
  for (let cut = 0; cut <= layers.length; cut++) {
    const base = createImage(layers.slice(0, cut), sha256(Buffer.from(`base ${cut}`)));
    const options = { format: dice.pick([1, 2, 2] as const), freeBytes: 1_000_000 };
    ({ states } = await convert(base.image, states, options));
    for (const format of [1, 2] as const) {
      const { image, opened } = createImage(layers);
      const result = await convert(image, states, { inject, format });
      expect(opened).toEqual([...layers.keys()].slice(cut));
      expect(describeResult(result)).toEqual(fresh[format]);
      expect(findMarks(result.manifest)).toEqual(random.liveMarks);
    }
  }
});

it("keeps the bytes of each format, because stored images are converted again", async () => {
  const { image } = createImage([5, 6, 7].flatMap((seed) => makeRandomImage(seed).layers));
  expect((await convert(image, [])).digest).toBe(
    "sha256:b3105aa52a2f97d959c9460016eb12db23cc29ebe2636b32c3d100838844ff44",
  );
  expect((await convert(image, [], SECOND)).digest).toBe(
    "sha256:ed0b8466829cc23f0aa1173dd49728056117c1803915141a5cc7d73889d83563",
  );
});

const listNames = (manifest: ChunkManifest) =>
  [...listDataChunks(manifest)].map((index) => chunkName(manifest, index));

it("adds few chunks to a large base, wherever a child changes it", async () => {
  const tar = new TarBuilder();
  for (let at = 0; at < 3_000; at++) tar.file(`tree/${at % 30}/${at}/file`, at % 9 ? "" : `${at}`);
  for (let at = 0; at < 6_000; at++) tar.file(`flat/${String(at).padStart(90, "n")}`);
  const lower = toLayer(tar.build());
  const base = await convert(createImage([lower]).image, [], SECOND);
  const known = new Set([base.manifest, ...base.states].flatMap(listNames));
  expect(known.size).toBeGreaterThan(250);
  const paths = ["new", "tree/0/0/a/b", "tree/0/1530/file", "tree/1/.wh.1", "flat/new", ".wh.flat"];
  for (const path of paths) {
    const own = toLayer(new TarBuilder().file(path, "x\n").build());
    const { image } = createImage([lower, own], own.diffId);
    const child = await convert(image, base.states, SECOND);
    expect(listNames(child.manifest).filter((name) => !known.has(name)).length).toBeLessThan(20);
    expect(describeResult(child)).toEqual((await inspect(image, SECOND)).result);
  }
});

it("moves data across a group's reserved blocks, and frees the blocks of extent trees", async () => {
  const map = Array.from({ length: 400 }, (_, at) => `${at * 8192},4096`).join();
  const sparse = new TarBuilder();
  for (const name of ["linked", "removed"]) {
    sparse.pax({ "GNU.sparse.map": map, "GNU.sparse.size": "4000000" });
    sparse.file(name, Buffer.alloc(400 * 4096, name));
  }
  const blob = new TarBuilder().file("large", Buffer.alloc(135_000_000, "two groups.")).build();
  const last = new TarBuilder().hardlink("link", "linked").file(".wh.removed").file("z", "end");
  const layers = [toLayer(sparse.build()), { blob, diffId: sha256(blob) }, toLayer(last.build())];
  const { image } = createImage(layers);
  const fresh = await compareFormats(image, { freeBytes: 0 });
  const { states } = await convert(createImage(layers.slice(0, 2)).image, [], SECOND);
  expect((await convert(image, states, { ...SECOND, freeBytes: 0 })).digest).toBe(fresh[2].digest);
});

it("stays clean when the kernel fills its free inodes and hash trees, and when it grows", async () => {
  const removal = new TarBuilder().file(".wh.gone").build();
  const layers = [makePadding("gone", 600), makePadding("kept", 2_000), removal].map(toLayer);
  const path = join(dir, "written.ext4");
  await builder.build(createImage(layers).image, path, { ...SECOND, sync: false });
  const script = "cd $M/kept; seq 3000 | xargs touch; rm padding-1???; ls | wc -l";
  expect(mounted(path, "rw", script)).toBe("4000\n");
  expect(fsck(path)).toEqual(CLEAN);
  expect(spawnSync("resize2fs", ["-f", path, "1G"]).status).toBe(0);
  expect(fsck(path)).toEqual(CLEAN);
  rmSync(path);
});

it("adds its metadata to states of format 1, as if it had read the layers", async () => {
  const { image } = createImage(makeRandomImage(SEED).layers);
  const [first, second] = [await convert(image, []), await convert(image, [], SECOND)];
  const mixed = first.states.map((state, at) => (at === 2 ? state : second.states[at]!));
  for (const known of [first.states, mixed]) {
    const { states, digest } = await convert(image, known, SECOND);
    expect([digest, states.map(listNames)]).toEqual([second.digest, second.states.map(listNames)]);
  }
});

it("lists the packages of an image that has too many files for the states", async () => {
  const describe = (name: string) => `Name: ${name}\nVersion: 1\n`;
  const tar = new TarBuilder().file("many/a.egg-info", describe("gone"));
  for (let at = 0; at < 50_001; at++) tar.file(`many/${at}.egg-info`);
  const own = new TarBuilder().file(".wh.many").file("b.egg-info", describe("kept"));
  const { image } = createImage([tar.build(), own.build()].map(toLayer));
  const { packages } = await convert(image, [], SECOND);
  expect(packages).toMatchObject({ packages: [{ name: "kept" }], unread: [] });
});

it("refuses a state whose metadata is changed or damaged, and repairs it from the layer", async () => {
  const { image } = createImage([toLayer(new TarBuilder().file("only here", "content").build())]);
  const { states, digest } = await convert(image, [], SECOND);
  const [state] = states as [LayerState];
  // The state's chunks have its blocks, the root directory, the inodes, and the file.
  const hashes = Buffer.from(state.hashes).fill(1, 32, 64);
  const damaged = { code: "artifact_corrupt" };
  await expect(convert(image, [{ ...state, hashes }], SECOND)).rejects.toMatchObject(damaged);
  damageChunk(store.dir, chunkName(state, 2));
  await expect(convert(image, states, SECOND)).rejects.toMatchObject(damaged);
  await convert(image, [], SECOND);
  expect((await convert(image, states, SECOND)).digest).toBe(digest);
});

it("leaves neither a file nor packs when a whole file fails", async () => {
  const layer = toLayer(new TarBuilder().file("a", new Dice(SEED).bytes(3_000_000)).build());
  const { image } = createImage([layer, { ...layer, diffId: sha256(Buffer.from("other")) }]);
  await expect(inspect(image, SECOND)).rejects.toMatchObject({ code: "image_digest_mismatch" });
  expect(readdirSync(dir).filter((name) => name.startsWith("whole"))).toEqual([]);
});
