import { once } from "node:events";
import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { expect, it } from "vitest";
import { readManifest } from "../../../src/system/bulk/file-manifest.ts";
import { openArtifactStore } from "../../../src/storage/index.ts";
import {
  imageBytes,
  createManifest,
  recordedLog,
  createSidecar,
  withFolder,
} from "../../support/storage.ts";
import { startTypeScript } from "../../support/ts-process.ts";
import { scaled } from "../../support/time-scale.ts";

const computeDigest = (seed: number): string =>
  createSidecar("x", createManifest(imageBytes(seed, 2))).artifact.digest;
const [first, second] = [computeDigest(1), computeDigest(2)];

/** Possible states after this many confirmed steps: the state then, or the next one. */
const STATES: readonly Readonly<Record<string, string>>[] = [
  {},
  { "rfs-1": first },
  { "rfs-1": first, "rfs-2": first },
  { "rfs-1": second, "rfs-2": first },
  { "rfs-1": second },
];

async function runUntil(root: string, step: number): Promise<string[]> {
  const args = [root, String(step)];
  const child = await startTypeScript("integration/storage/artifact-publisher.ts", args);
  let text = "";
  let errors = "";
  child.stdout?.on("data", (data: Buffer) => (text += data.toString()));
  child.stderr?.on("data", (data: Buffer) => (errors += data.toString()));
  const [code] = (await once(child, "close")) as [number | null];
  expect(code === null || code === 0, errors).toBe(true);
  return text.split("\n").slice(0, -1);
}

it(
  "leaves all or nothing of a publish that is killed before any of its steps",
  async () => {
    let step = 0;
    for (let ended = false; !ended; step++) {
      await withFolder(async (root) => {
        const lines = await runUntil(root, step);
        ended = lines.at(-1) === "end";
        const log = recordedLog();
        const dir = join(root, "artifacts");
        const workDir = join(root, "work");
        const store = await openArtifactStore({ dir, workDir, log, readManifest });
        const held = Object.fromEntries(
          store.inventory().map(({ artifact }) => [artifact.artifact_id, artifact.digest]),
        );
        const acknowledged = Math.min(lines.length, STATES.length - 1);
        expect([STATES[acknowledged], STATES[acknowledged + 1]]).toContainEqual(held);
        for (const digest of Object.values(held)) await store.verify(digest);
        expect(log.lines).toEqual([]);
        expect(await readdir(join(root, "work", "artifacts"))).toEqual([]);
        expect(await readdir(join(dir, "staging"))).toEqual([]);
        expect((await readdir(join(dir, "sha256"))).length).toBe(new Set(Object.values(held)).size);
      });
    }
    expect(step).toBeGreaterThan(30);
  },
  scaled(500_000),
);
