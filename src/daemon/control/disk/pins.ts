/**
 * Knows which files have to stay although no record mentions them. A sandbox's snapshot exists
 * once, and so may the root filesystem below it. A record that is lost, unreadable or late is no
 * reason to remove either. Code that removes such files checks here first.
 */
import { readFile, readdir, stat } from "node:fs/promises";
import { join } from "node:path";
import {
  ARTIFACTS_BY_DIGEST,
  CLUSTER,
  errorText,
  noneIfMissing,
  shareEqual,
  slices,
  noneIfNoFolder,
  type QuarantinedRow,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { PreexistingFiles } from "./preexisting.ts";

export interface Pins {
  /**
   * Reads the folders of snapshots and sandboxes. While one of them can't be read, everything
   * stays.
   */
  refresh(): Promise<void>;
  /**
   * Reason why the bytes of that digest stay, as of the last refresh, or undefined if only records
   * decide.
   */
  whyBytes(digest: string): string | undefined;
  /** Like `whyBytes`, by artifact id. */
  whyArtifact(artifactId: string): string | undefined;
  /** Reason why a folder stays, by its path in the data folder, such as `templates/snap-1`. */
  whyFolder(folder: string, name: string): string | undefined;
}

export const noPins: Pins = {
  refresh: () => Promise.resolve(),
  whyBytes: () => undefined,
  whyArtifact: () => undefined,
  whyFolder: () => undefined,
};

export interface PinDeps extends NodeDeps<"catalog" | "dataDir"> {
  readonly preexisting: Pick<PreexistingFiles, "has">;
}

/** Folders whose subfolders record which root filesystem they use. */
const LYING = ["templates", "snapshots", "sandboxes", "builds"] as const;
/** File names of these records, by driver. */
const RECORDS = ["snapshot.json", ".templatecenter.json", "vm.json", "sandbox.json"] as const;
/**
 * Matches the end of the path, which is the same wherever the data folder lies, even in a truncated
 * record.
 */
const LIES_ON = /artifacts\/sha256\/([0-9a-f]{64})\/rootfs\.ext4/g;
const DIGEST = /sha256[:/][0-9a-f]{64}/;
const ARTIFACT = /"artifact_id":"[^"]+"/;
/** Folders read at once. More would delay the catalog, whose writes use the same threads. */
const AT_ONCE = 16;
/** Kinds of records that refer to artifacts. */
const REFERRING = new Set(["template", "job", "driver-snapshot"]);

/** Reports whether the folder is a finished snapshot of a sandbox. `<id>.new` is unfinished. */
export const isSnapshotFolder = (name: string): boolean =>
  name.startsWith("snap-") && !name.endsWith(".new");

export function createPins({ catalog, dataDir, preexisting }: PinDeps): Pins {
  /** Digests by folder, with the folder's change time when it was read. */
  let seen = new Map<string, { at: bigint | undefined; digests: readonly string[] }>();
  /** Folder that uses a digest. */
  let users = new Map<string, string>();
  /** Folders without a readable record of their root filesystem. */
  let silent: readonly string[] = [];
  let begun = 0;
  let finished = 0;
  let blind = "the folders that may use it were not read yet";

  /**
   * If the snapshot's record in the catalog names its artifact, the folder's own record is not
   * needed.
   */
  const isDescribed = (folder: string): boolean => {
    const id = folder.slice(folder.indexOf("/") + 1).replace(/\.g\d+$/, "");
    return catalog.get(CLUSTER, "template", id)?.value?.artifact_id !== undefined;
  };
  const mayMean = (row: QuarantinedRow, digest: string, ids: readonly string[]): boolean => {
    if (row.text.includes(digest.slice("sha256:".length))) return true;
    if (ids.some((id) => row.id === id || row.text.includes(`"${id}"`))) return true;
    if (row.kind === "artifact") return ids.length === 0 && !DIGEST.test(row.text);
    return REFERRING.has(row.kind) && !ARTIFACT.test(row.text) && !DIGEST.test(row.text);
  };
  const why = (digest: string, ids: readonly string[]): string | undefined => {
    if (blind !== "") return blind;
    const user = users.get(digest);
    if (user !== undefined) return `${user} uses it`;
    const unclear = silent.find((folder) => !isDescribed(folder));
    if (unclear !== undefined) return `${unclear} may use it: its record cannot be read`;
    const row = catalog.quarantinedRows().find((row) => mayMean(row, digest, ids));
    if (row !== undefined)
      return `the record ${row.kind}/${row.id}, which cannot be read, may refer to it`;
    const isPreexisting = preexisting.has(`artifacts/sha256/${digest.slice("sha256:".length)}`);
    return isPreexisting ? WAS_HERE : undefined;
  };

  return {
    async refresh() {
      const found = new Map<string, string>();
      const before = seen;
      const read: typeof seen = new Map();
      const round = ++begun;
      let latest: readonly string[] = [];
      const inspect = async (dir: string): Promise<readonly string[]> => {
        const at = await changedAt(dir);
        const known = before.get(dir);
        // Records are replaced by a rename, which changes the folder's time.
        const isSame = at !== undefined && known?.at === at && known.digests.length > 0;
        const digests = isSame
          ? known.digests
          : (latest = shareEqual(await readDigests(dir), latest));
        read.set(dir, isSame ? known : { at, digests });
        return digests;
      };
      const unclear: string[] = [];
      for (const folder of LYING) {
        let names: readonly string[];
        try {
          names = await readdir(join(dataDir, folder)).catch(noneIfMissing);
        } catch (error) {
          blind = `the folders that use it are not known, ${folder} cannot be read: ${errorText(error)}`;
          return;
        }
        const parent = join(dataDir, folder);
        const all: (readonly string[] | undefined)[] = [];
        for (const some of slices(names, AT_ONCE)) {
          const reads = some.map((name) => inspect(`${parent}/${name}`).catch(() => undefined));
          all.push(...(await Promise.all(reads)));
        }
        for (const [at, name] of names.entries()) {
          const digests = all[at] ?? [];
          for (const digest of digests) found.set(digest, `${folder}/${name}`);
          const isSilent = digests.length === 0 && isSnapshotFolder(name) && folder !== "sandboxes";
          if (isSilent || all[at] === undefined) unclear.push(`${folder}/${name}`);
        }
      }
      // A refresh that began later has seen more.
      if (round < finished) return;
      finished = round;
      seen = read;
      users = found;
      silent = unclear;
      blind = "";
    },
    whyBytes(digest) {
      const ids = catalog
        .index(ARTIFACTS_BY_DIGEST)
        .listRows(digest)
        .map(({ id }) => id);
      return why(digest, ids);
    },
    whyArtifact(artifactId) {
      const digest = catalog.get(CLUSTER, "artifact", artifactId)?.value?.digest ?? "";
      return digest === "" ? undefined : why(digest, [artifactId]);
    },
    whyFolder(folder, name) {
      const id = name.replace(/\.g\d+$/, "");
      const row = catalog
        .quarantinedRows()
        .find(
          (row) => row.id === id || row.id.startsWith(`${id}@`) || row.text.includes(`/${name}"`),
        );
      if (row !== undefined) return `the record ${row.kind}/${row.id} cannot be read`;
      if (folder !== "sandboxes" && isSnapshotFolder(name) && !isDeleted(catalog, id)) {
        return NOWHERE_ELSE;
      }
      return preexisting.has(`${folder}/${name}`) ? WAS_HERE : undefined;
    },
  };
}

/** Only a tombstone shows that somebody has deleted a snapshot. A missing record may be lost. */
function isDeleted(catalog: PinDeps["catalog"], id: string): boolean {
  const entry = catalog.get(CLUSTER, "template", id);
  return entry !== undefined && entry.value === undefined;
}

const WAS_HERE = "it is older than this catalog";
const NOWHERE_ELSE = "a sandbox's snapshot may exist only here";

const changedAt = (dir: string): Promise<bigint | undefined> =>
  stat(dir, { bigint: true }).then(
    ({ ctimeNs }) => ctimeNs,
    () => undefined,
  );

/** @throws Error if the folder or a record is there, but cannot be read */
async function readDigests(dir: string): Promise<readonly string[]> {
  // Opening a missing file costs more than listing the folder.
  const names: readonly string[] = await readdir(dir).catch(noneIfNoFolder);
  const texts = await Promise.all(
    RECORDS.filter((name) => names.includes(name)).map((name) =>
      readFile(join(dir, name), "utf8").catch(noneIfMissing),
    ),
  );
  return texts
    .flat()
    .flatMap((text) => [...text.matchAll(LIES_ON)].map(([, hex]) => `sha256:${hex}`));
}
