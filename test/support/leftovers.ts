/**
 * Finds what a daemon must never leave on the disk or in the process table, whatever happened to
 * it.
 */
import { hash } from "node:crypto";
import { readFile, readdir, readlink } from "node:fs/promises";
import { basename, join } from "node:path";
import {
  chunkHash,
  decodeChunkManifest,
  encodeChunkManifest,
  listDataChunks,
} from "../../src/domain/index.ts";
import { ChunkReader } from "../../src/formats/packs/chunk-reader.ts";
import { processesBelow, type TestDaemon } from "./daemon.ts";
import { listLiveNames } from "./live-files.ts";
import { sparseManifest } from "./sparse.ts";

/** The daemon tries now and then whether it can write, with a file that exists for a moment. */
const isTrial = (name: string) => /^\.trial-\d+$/.test(name);

const filesBelow = (dir: string) =>
  listLiveNames(dir)
    .filter((name) => !isTrial(basename(name)))
    .map((name) => join(dir, name));

export async function brokenChunks(dir: string, hex: string): Promise<string[]> {
  const bytes = await readFile(join(dir, "held", hex));
  if (hash("sha256", bytes) !== hex) return [`${dir}/held/${hex} is damaged`];
  const manifest = decodeChunkManifest(bytes);
  const reader = new ChunkReader(dir);
  const lost = listDataChunks(manifest).filter((index) => !reader.read(chunkHash(manifest, index)));
  reader.close();
  return lost.map((index) => `${dir} lacks chunk ${index} of ${hex}`);
}

/**
 * Checks that each artifact on the disk is complete, matches its manifest and lies under its
 * digest.
 */
async function brokenArtifacts(dataDir: string): Promise<string[]> {
  const problems: string[] = [];
  for (const folder of ["staging", "damaged"]) {
    for (const path of filesBelow(join(dataDir, "artifacts", folder))) {
      problems.push(`${path} is left over`);
    }
  }
  const bytes = join(dataDir, "artifacts/sha256");
  const chunks = join(dataDir, "artifacts/chunks");
  const held = await readdir(join(chunks, "held")).catch((): string[] => []);
  for (const hex of await readdir(bytes).catch(() => [])) {
    const dir = join(bytes, hex);
    const names = await readdir(dir);
    const sidecars = names.filter((name) => name.endsWith(".json"));
    if (sidecars.length === 0) problems.push(`${dir} has no sidecar`);
    const known = new Set(["rootfs.ext4", "chunks.bin", "packages.gz", ...sidecars]);
    for (const name of names) if (!known.has(name)) problems.push(`${dir}/${name} is left over`);
    try {
      if (held.includes(hex)) {
        problems.push(...(await brokenChunks(chunks, hex)));
        continue;
      }
      const said = await readFile(join(dir, "chunks.bin"));
      const { digest, manifest } = await sparseManifest(join(dir, "rootfs.ext4"));
      if (digest !== `sha256:${hex}`) problems.push(`${dir} has digest ${digest}`);
      if (!said.equals(encodeChunkManifest(manifest))) {
        problems.push(`${dir} is not what its chunk manifest says`);
      }
    } catch (error) {
      problems.push(`${dir}: ${String(error)}`);
    }
  }
  return problems;
}

/** Describes everything that should not be there; empty when all is well. */
export async function leftovers(daemon: TestDaemon): Promise<string[]> {
  const { dataDir } = daemon;
  const problems = await brokenArtifacts(dataDir);
  for (const path of filesBelow(join(dataDir, "work"))) problems.push(`${path} is left over`);
  for (const name of await daemon.names("work")) {
    if (name !== "artifacts" && !isTrial(name)) problems.push(`work/${name} is left over`);
  }
  const templates = await daemon.items("/v1/templates");
  const ready = templates.filter((t) => t["status"] === "READY").map((t) => t["template_id"]);
  // The folder name of a template ends in its generation; that of a snapshot does not.
  const made = await daemon.names("templates");
  const toId = (folder: string) => folder.replace(/\.g\d+$/, "");
  for (const name of made)
    if (!ready.includes(toId(name))) problems.push(`templates/${name} is orphaned`);
  for (const id of ready)
    if (!made.some((name) => toId(name) === id)) problems.push(`${String(id)} has no files`);
  const sandboxes = await daemon.items("/v1/sandboxes");
  const ids = sandboxes.map((s) => s["sandbox_id"]);
  for (const name of await daemon.names("sandboxes/.bases"))
    if (name.endsWith(".new")) problems.push(`the base ${name} is incomplete`);
  for (const name of await daemon.sandboxFolders()) {
    if (!ids.includes(name)) problems.push(`sandboxes/${name} is orphaned`);
  }
  const pids = sandboxes.map((s) => s["pid"]);
  for (const pid of await processesBelow(dataDir)) {
    if (pids.includes(pid)) continue;
    const cwd = await readlink(`/proc/${pid}/cwd`).catch(() => "its end");
    // The disk server waits for further guests.
    if (cwd.endsWith("/artifacts/chunks/server")) continue;
    problems.push(`process ${pid} is left over in ${cwd}`);
  }
  return problems;
}
