import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import { CheckpointOffer } from "../../../../../src/daemon/control/transfer/checkpoint-offer.ts";
import {
  fetchFile,
  type FetchedFile,
} from "../../../../../src/daemon/control/transfer/fetch-file.ts";
import { readManifest } from "../../../../../src/daemon/host/bulk/file-manifest.ts";
import { createCheckpointFiles } from "../../../../../src/daemon/host/effects/checkpoint-files.ts";

const PAGE = 4_096;
const { signal } = new AbortController();
const files = createCheckpointFiles({
  clock: Date,
  readLarge: readManifest,
  readSmall: readManifest,
});
let dir = "";
let count = 0;
beforeEach(async () => void (dir = await mkdtemp(join(tmpdir(), "tc-fetch-file-"))));
afterEach(() => rm(dir, { recursive: true }));

/** One page for each letter; a dot is a page of zeros. */
const toPages = (text: string): Buffer =>
  Buffer.concat(text.split("").map((letter) => Buffer.alloc(PAGE, letter === "." ? 0 : letter)));

interface Options {
  readonly earlier?: FetchedFile;
  /** What the file becomes after it has been hashed. */
  readonly changed?: string;
  readonly isChanging?: boolean;
}

async function send(text: string, { earlier, changed = text, isChanging = false }: Options = {}) {
  const path = join(dir, "source");
  await writeFile(path, toPages(text));
  const offer = new CheckpointOffer(files);
  const offered = await offer.replace([{ name: "file", path, chunkBytes: PAGE }], [], signal);
  await writeFile(path, toPages(changed));
  const fetched: number[] = [];
  const source = {
    manifest: async (digest: string, at: number) => offer.manifest(digest, at),
    async chunks(digest: string, indexes: readonly number[]) {
      fetched.push(...indexes);
      return offer.chunks(digest, indexes);
    },
  };
  const space = { reserve: () => Promise.reject(new Error("not for small files")) };
  const digest = offered.files[0]?.digest ?? "";
  const file = await fetchFile(
    { files, space, source, signal, onProgress: () => undefined },
    { digest, sizeBytes: text.length * PAGE, path: join(dir, String(count++)), isChanging },
    earlier,
  );
  expect((await readFile(file.path)).equals(toPages(changed))).toBe(true);
  return { file, fetched };
}

it.each([
  ["a changed chunk", "abcd", "abxd", [2]],
  ["chunks that an insertion has shifted", "abcd", "xabcd", [0]],
  ["a chunk that has become a hole", "abcd", "a.cd", []],
  ["a shorter file", "abcd", "ab", []],
  ["a longer file", "ab", "ab..c", [4]],
])("fetches only what is new for %s", async (_, before, after, expected) => {
  const { file: earlier } = await send(before);
  expect((await send(after, { earlier })).fetched).toEqual(expected);
});

it("refuses a chunk that differs from the manifest", async () => {
  await expect(send("ab", { changed: "ax" })).rejects.toMatchObject({ code: "chunk_mismatch" });
});

it("repairs a chunk that a running guest has changed and then changed back", async () => {
  const { file: earlier } = await send("ab", { changed: "ax", isChanging: true });
  expect((await send("ab", { earlier })).fetched).toEqual([1]);
});
