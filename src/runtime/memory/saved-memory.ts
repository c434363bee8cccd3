/**
 * The files of a guest's saved memory. A guest that has booted leaves one full file. A guest that
 * was restored leaves a layer: a hard link to the full file that it descends from, packs
 * with the pages that differ from the full memory, and an index of these pages. No file ever
 * changes, so layers share their full memory and their large packs by hard links.
 */
import { hash } from "node:crypto";
import { existsSync } from "node:fs";
import { rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { LRUCache } from "lru-cache";
import { z } from "zod";
import {
  DamagedFile,
  isNoFile,
  toDamagedFile,
  type SandboxFile,
  type StoredFile,
} from "../../domain/index.ts";
import { readSmallFile } from "../../system/files/small-reads.ts";

export const PAGE_BYTES = 4_096;
/** As many as QEMU's launcher passes on. */
export const MAX_PACKS = 8;
/** Nobody writes to a layer's own files after their creation. */
export const LAYER_MODE = 0o400;

export const MEMORY_FILES = {
  full: "memory",
  linkedFull: "memory.base",
  index: "memory.layer",
} as const;

const PACK_PREFIX = "memory.pack-";
/** Equal packs have equal names, on every node. */
export const memoryPackName = (digest: string): string => PACK_PREFIX + digest.slice(-32);
export const isMemoryPackName = (name: string): boolean => name.startsWith(PACK_PREFIX);

/** A file of pages. Digests of packs and full files are those of their chunk manifests. */
export interface MemoryPack {
  readonly digest: string;
  readonly pages: number;
  /** Its space is that of a template, and counts for no sandbox or snapshot that links it. */
  readonly isOfTemplate?: true;
}

export interface PageRun {
  readonly page: number;
  readonly count: number;
}

/** Pages that follow each other both in the guest's memory and in a pack. */
export interface LayerRun extends PageRun {
  /** Position in `MemoryLayer.packs`. */
  readonly pack: number;
  readonly packPage: number;
}

export interface MemoryLayer {
  readonly fullDigest: string;
  /** See `MemoryDigests`. Only saves work: a full memory with another stamp is hashed. */
  readonly fullStamp: string;
  readonly memoryPages: number;
  readonly packs: readonly MemoryPack[];
  /** Ordered by page, without overlaps. */
  readonly runs: readonly LayerRun[];
}

export interface SavedMemory {
  readonly fullPath: string;
  /** Absent for a guest that has booted, unless it is that of a base snapshot. */
  readonly layer?: MemoryLayer;
  /** In the order of `layer.packs`. */
  readonly packPaths: readonly string[];
}

const digestSchema = z.string().regex(/^sha256:[0-9a-f]{64}$/);
const packSchema = z.object({
  digest: digestSchema,
  pages: z.int().positive(),
  of_template: z.literal(true).optional(),
});
const indexSchema = z.object({
  format: z.literal(1),
  base: digestSchema,
  base_stamp: z.string(),
  memory_pages: z
    .int()
    .positive()
    .max(2 ** 28),
  packs: z.array(packSchema).max(MAX_PACKS),
  /** Four numbers for each run, in the order of `LayerRun`'s fields. */
  runs: z.array(z.int().nonnegative()),
});

/** The index is a line of JSON, and a line with the SHA-256 of that JSON. */
export function encodeLayer(layer: MemoryLayer): string {
  const json = JSON.stringify({
    format: 1,
    base: layer.fullDigest,
    base_stamp: layer.fullStamp,
    memory_pages: layer.memoryPages,
    packs: layer.packs.map(({ digest, pages, isOfTemplate }) => {
      return { digest, pages, of_template: isOfTemplate };
    }),
    runs: layer.runs.flatMap(({ page, count, pack, packPage }) => [page, count, pack, packPage]),
  } satisfies z.infer<typeof indexSchema>);
  return `${json}\n${hash("sha256", json)}\n`;
}

/** @throws Error when the text is not an intact index */
export function decodeLayer(text: string, path: string = MEMORY_FILES.index): MemoryLayer {
  const [json = ""] = text.split("\n", 1);
  if (text !== `${json}\n${hash("sha256", json)}\n`) {
    throw new DamagedFile(path, "is damaged: it does not match its checksum");
  }
  const index = indexSchema.parse(JSON.parse(json));
  const { memory_pages: memoryPages } = index;
  const packs = index.packs.map(({ digest, pages, of_template }): MemoryPack => {
    return { digest, pages, ...(of_template && { isOfTemplate: true }) };
  });
  const runs: LayerRun[] = [];
  for (let at = 0, end = 0; at < index.runs.length; at += 4) {
    const [page = 0, count = 0, pack = 0, packPage = Infinity] = index.runs.slice(at, at + 4);
    const isInMemory = page >= end && count > 0 && page + count <= memoryPages;
    if (!isInMemory || packPage + count > Math.min(memoryPages, packs[pack]?.pages ?? 0)) {
      throw new DamagedFile(path, "is damaged: it has a run outside of the memory or its pack");
    }
    runs.push({ page, count, pack, packPage });
    end = page + count;
  }
  return { fullDigest: index.base, fullStamp: index.base_stamp, memoryPages, packs, runs };
}

/** False for a full memory, and for the empty layer of a base snapshot. */
export const hasPacks = (memory: SavedMemory): memory is Required<SavedMemory> =>
  memory.packPaths.length > 0;

export const toTemplateLayer = (layer: MemoryLayer): MemoryLayer => ({
  ...layer,
  packs: layer.packs.map((pack) => ({ ...pack, isOfTemplate: true })),
});

/** Lists the names of the packs that belong to a template. */
export const listTemplatePacks = ({ layer }: Pick<SavedMemory, "layer">): string[] =>
  layer?.packs.flatMap((pack) => (pack.isOfTemplate ? memoryPackName(pack.digest) : [])) ?? [];

export const writeIndex = (dir: string, layer: MemoryLayer): Promise<void> =>
  writeFile(join(dir, MEMORY_FILES.index), encodeLayer(layer), { mode: LAYER_MODE, flag: "wx" });

/** By the index's text. Each start of a template reads the same index several times. */
const decodedLayers = new LRUCache<string, MemoryLayer>({
  maxSize: 1_048_576,
  sizeCalculation: (_layer, text) => text.length,
});

/**
 * Reads which files make up the memory in a folder. `MemoryDigests.verify` checks their content.
 * @param rename gives the name under which the folder has a file
 * @throws Error when the index is damaged
 */
export async function readSavedMemory(
  dir: string,
  rename = (name: string) => name,
): Promise<SavedMemory> {
  const path = (name: string) => join(dir, rename(name));
  const index = path(MEMORY_FILES.index);
  const text = await readSmallFile(index).catch((error: unknown) => {
    const needsIndex =
      !existsSync(path(MEMORY_FILES.full)) && existsSync(path(MEMORY_FILES.linkedFull));
    if (isNoFile(error) && !needsIndex) return undefined;
    throw toDamagedFile(index, error);
  });
  if (text === undefined) return { fullPath: path(MEMORY_FILES.full), packPaths: [] };
  const layer = decodedLayers.get(text) ?? decodeLayer(text, index);
  decodedLayers.set(text, layer);
  const packPaths = layer.packs.map(({ digest }) => path(memoryPackName(digest)));
  return { fullPath: path(MEMORY_FILES.linkedFull), layer, packPaths };
}

/** Marks the packs in a folder that nothing else uses yet as those of a template. */
export async function markTemplateLayer(dir: string): Promise<void> {
  const { layer } = await readSavedMemory(dir);
  if (layer === undefined) return;
  await rm(join(dir, MEMORY_FILES.index));
  await writeIndex(dir, toTemplateLayer(layer));
}

/**
 * Names of a layer's files without its full memory: all that a node with that full memory needs.
 */
const layerFiles = ({ packs }: MemoryLayer): string[] => [
  MEMORY_FILES.index,
  ...packs.map(({ digest }) => memoryPackName(digest)),
];

export const memoryFiles = ({ layer }: SavedMemory): string[] =>
  layer === undefined ? [MEMORY_FILES.full] : [MEMORY_FILES.linkedFull, ...layerFiles(layer)];

/** Lists the files whose digests a layer records: its full memory, and then its packs. */
export const listMemoryContent = ({ fullPath, layer, packPaths }: SavedMemory): StoredFile[] =>
  layer === undefined
    ? []
    : [
        { path: fullPath, digest: layer.fullDigest },
        ...layer.packs.map(({ digest }, at) => ({ path: packPaths[at] ?? "", digest })),
      ];

/**
 * Says how a file of a saved state travels best. A save's pack may repeat single pages of earlier
 * packs. A template's pack keeps the digest under which the nodes with that template store it.
 */
export function describeStateFile(
  { dir, memory }: { readonly dir: string; readonly memory: SavedMemory },
  name: string,
  prefix = "",
): SandboxFile {
  const file = {
    name: prefix + name,
    path: join(dir, name),
    // A guest that has booted has left a full file, which no other node is known to have.
    isFullMemory: name === MEMORY_FILES.linkedFull,
  };
  if (!isMemoryPackName(name)) return file;
  const isOfTemplate = listTemplatePacks(memory).includes(name);
  return {
    ...file,
    series: "pack",
    ...(isOfTemplate ? { isOfTemplate } : { chunkBytes: PAGE_BYTES }),
  };
}
