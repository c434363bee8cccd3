import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it } from "vitest";
import { Offer } from "../../../../../src/daemon/control/transfer/offer.ts";
import {
  Receiver,
  type ReceivedFile,
} from "../../../../../src/daemon/control/transfer/receiver.ts";
import { createTransferDeps } from "../../../../support/disks.ts";

const PAGE = 4_096;
const { signal } = new AbortController();

let dir = "";
let count = 0;
beforeEach(async () => void (dir = await mkdtemp(join(tmpdir(), "tc-fetch-file-"))));
afterEach(() => rm(dir, { recursive: true }));

/** One page for each letter; a dot is a page of zeros. */
const toPages = (text: string): Buffer =>
  Buffer.concat(text.split("").map((letter) => Buffer.alloc(PAGE, letter === "." ? 0 : letter)));

interface Options {
  readonly earlier?: ReceivedFile;
  /** What the file becomes after it has been hashed. */
  readonly changed?: string;
}

async function send(text: string, { earlier, changed = text }: Options = {}) {
  const path = join(dir, "source");
  await writeFile(path, toPages(text));
  const deps = createTransferDeps(dir);
  const offer = new Offer(deps);
  const [offered] = await offer.add([{ name: "file", path, chunkBytes: PAGE }], signal);
  await writeFile(path, toPages(changed));
  const fetched: number[] = [];
  const source = {
    manifest: async (digest: string, at: number) => offer.manifest(digest, at),
    async chunks(digest: string, indexes: readonly number[]) {
      fetched.push(...indexes);
      return offer.chunks(digest, indexes);
    },
  };
  const wanted = { ...offered!, path: join(dir, String(count++)) };
  const options = { source, signal, onProgress: () => undefined, earlier: [earlier ?? []].flat() };
  const file = (await new Receiver(deps).receive([wanted], options))[0]!;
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

it("fetches only the damaged chunk of an earlier file", async () => {
  const { file: earlier } = await send("abc");
  await writeFile(earlier.path, toPages("axc"));
  expect((await send("abc", { earlier })).fetched).toEqual([1]);
});
