/** Defines what each folder of the data folder may contain. Everything else is an orphan. */
import { existsSync } from "node:fs";
import { readdir } from "node:fs/promises";
import { basename, join } from "node:path";
import {
  ARTIFACTS_BY_DIGEST,
  TEMPLATES_BY_ARTIFACT,
  CHUNK_FOLDERS,
  CHUNK_STORE_FOLDER,
  isBuildGuest,
  noneIfNoFolder,
  type ArtifactStore,
  type DriverSnapshot,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Pins } from "./pins.ts";
import type { LayoutEntry } from "./orphans.ts";
import { listActiveJobs } from "../records/records.ts";

/** Time to keep damaged artifacts for examination. */
const DAMAGED_MS = 7 * 24 * 60 * 60_000;
/** A sandbox's folder exists before its row. */
const STARTING_MS = 10 * 60_000;

/** Scratch files without a job exist only for a moment. */
const SCRATCH_MS = 30_000;

export interface DataLayoutDeps extends NodeDeps<"catalog" | "records" | "facts" | "dataDir"> {
  readonly store: Pick<ArtifactStore, "inventory" | "isPartialOpen">;
  readonly pins: Pins;
  /**
   * Reports whether this node is creating, fetching or removing something for the template or
   * snapshot.
   */
  readonly isWorking: (templateId: string) => boolean;
}

export interface DataLayout {
  readonly layout: readonly LayoutEntry[];
  /**
   * Loads the rows that name folders, and the files beside bytes without a record.
   * @param withReasons false leaves out what only `whyKept` needs: a scan of every folder
   */
  prepare(withReasons?: boolean): Promise<void>;
}

export function createDataLayout(deps: DataLayoutDeps): DataLayout {
  const { catalog, records, facts, store, isWorking, pins } = deps;
  let rows: ReadonlySet<string> = new Set();
  let sandboxes: ReadonlySet<string> = new Set();
  let held: ReadonlySet<string> = new Set();
  /** Digests whose only sidecar can't be read. */
  let unread: Pick<ReadonlySet<string>, "has"> = new Set();

  const isWanted = (digest: string): boolean => {
    if (store.inventory().some(({ artifact }) => artifact.digest === digest)) return false;
    return records
      .index(ARTIFACTS_BY_DIGEST)
      .list(digest)
      .some(({ artifact_id: id }) =>
        records
          .index(TEMPLATES_BY_ARTIFACT)
          .list(id)
          .some(
            ({ artifact_id, desired_nodes }) =>
              artifact_id === id && desired_nodes.includes(facts.nodeId),
          ),
      );
  };
  const isHeld = (digest: string): boolean =>
    // A digest that was held a moment ago needs no search: at worst its removal waits for a round.
    held.has(digest) ||
    store.inventory().some(({ artifact }) => artifact.digest === digest) ||
    records.index(ARTIFACTS_BY_DIGEST).count(digest) > 0;
  const whyBytes = (digest: string): string | undefined =>
    unread.has(digest) ? "the record beside it cannot be read" : pins.whyBytes(digest);
  /**
   * Recognises a snapshot of a template's guest (`<id>.g<generation>`) or of a sandbox (`<id>`).
   */
  const isSnapshot = (name: string): boolean => {
    if (rows.has(name)) return true;
    const id = name.replace(/(\.g\d+)?(\.[a-z]+)?$/, "");
    if (isWorking(id)) return true;
    if (listActiveJobs(records).some((job) => job.template_id === id || job.resource_id === id))
      return true;
    // An unfinished folder either belongs to running work or is left from a crash.
    if (id !== name) return false;
    if (facts.get("replica", name) !== undefined) return true;
    const template = records.get("template", name);
    return template?.desired_nodes.includes(facts.nodeId) === true;
  };
  const hex = (name: string): string => `sha256:${name}`;
  const whyKept = (name: string) => whyBytes(hex(name));
  /** A crash may leave a packed image's manifest without its folder. A late disk may too. */
  const isManifestNeeded = (name: string): boolean =>
    held.has(hex(name)) ||
    existsSync(join(deps.dataDir, "artifacts/sha256", name)) ||
    isWanted(hex(name));
  /** A download into packs has no list of its chunks, nor has a download that received nothing. */
  const isBareManifest = (name: string): boolean => {
    const has = (file: string) => existsSync(join(deps.dataDir, "artifacts/partial", name, file));
    return has("chunks.bin") && !has("have.bin");
  };
  const FOLDERS = new Set(["sha256", "staging", "partial", "damaged", CHUNK_STORE_FOLDER]);

  return {
    async prepare(withReasons = true) {
      const found = new Set<string>();
      for await (const [, row] of catalog.table("driver-snapshot").range()) {
        found.add(basename((row as DriverSnapshot).dir));
      }
      rows = found;
      const running = new Set<string>();
      for await (const [id] of catalog.table("sandbox").range()) running.add(id);
      sandboxes = running;
      held = new Set(store.inventory().map(({ artifact }) => artifact.digest));
      unread = await findUnread(join(deps.dataDir, "artifacts/sha256"), isHeld).catch(
        () => ALL_DIGESTS,
      );
      if (withReasons) await pins.refresh();
    },
    layout: [
      { folder: "artifacts", isKnown: (name) => FOLDERS.has(name) },
      { folder: "artifacts/sha256", isKnown: (name) => isHeld(hex(name)), whyKept },
      // A packed image's manifest exists a moment before its folder.
      {
        folder: `artifacts/${CHUNK_STORE_FOLDER}/${CHUNK_FOLDERS.held}`,
        isKnown: isManifestNeeded,
        whyKept,
        quietMs: SCRATCH_MS,
      },
      { folder: "artifacts/staging", isKnown: () => false },
      {
        folder: "artifacts/damaged",
        isKnown: () => false,
        // Further copies of the same digest have a number.
        whyKept: (name) => pins.whyBytes(hex(name.replace(/\.\d+$/, ""))),
        leastMs: DAMAGED_MS,
      },
      {
        folder: "artifacts/partial",
        isKnown: (name) => store.isPartialOpen(hex(name)) || isWanted(hex(name)),
        // The manifest keeps all its chunks, also those that it shares with dropped images.
        isDueAtOnce: isBareManifest,
      },
      ...["templates", "snapshots"].map((folder) => ({
        folder,
        isKnown: isSnapshot,
        whyKept: (name: string) => pins.whyFolder(folder, name),
      })),
      {
        folder: "sandboxes",
        // Names with a leading dot belong to the driver, and `<id>.next` to a sandbox.
        isKnown: (name) =>
          name.startsWith(".") || isBuildGuest(name) || sandboxes.has(name.replace(/\..*$/, "")),
        whyKept: () => "a sandbox's disk may exist only here",
        quietMs: STARTING_MS,
      },
      ...scratchEntries(deps),
    ],
  };
}

/** A failing disk also refuses to remove scratch files, which would stay until the next start. */
function scratchEntries({ records, facts }: DataLayoutDeps): LayoutEntry[] {
  // Jobs share builds, so a file may outlive the job that it is named after.
  const hasJob = () => listActiveJobs(records).some((job) => job.worked_by === facts.nodeId);
  const layout: LayoutEntry[] = [
    { folder: "work", isKnown: (name) => !/^(job|commit|\.trial)-/.test(name) || hasJob() },
    { folder: "work/artifacts", isKnown: (name) => name.startsWith("import-") || hasJob() },
    { folder: "work/swept", isKnown: () => false },
  ];
  return layout.map((entry) => ({ ...entry, quietMs: SCRATCH_MS }));
}

const ALL_DIGESTS = { has: () => true };

async function findUnread(
  dir: string,
  isHeld: (digest: string) => boolean,
): Promise<ReadonlySet<string>> {
  const found = new Set<string>();
  for (const hex of await readdir(dir).catch(noneIfNoFolder)) {
    if (isHeld(`sha256:${hex}`)) continue;
    const names = await readdir(join(dir, hex))
      .catch(noneIfNoFolder)
      .catch(() => undefined);
    // A folder that cannot be listed may have a sidecar.
    if (names?.some((name) => /\.json(\.bad)?$/.test(name)) !== false) found.add(`sha256:${hex}`);
  }
  return found;
}
