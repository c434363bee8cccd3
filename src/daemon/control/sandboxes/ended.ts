/**
 * Keeps the records and logs of deleted sandboxes for a while, so that users can find out why a
 * sandbox has ended. Each project has a share of the records and logs. Above its share a project
 * loses its oldest entries, or its largest records if their labels take too much memory.
 */
import { join } from "node:path";
import {
  LIMITS,
  errorText,
  findSurplus,
  type Folders,
  type LocalWrite,
  type LogPart,
  type SandboxInfo,
  type ShareLimits,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

export interface EndedDeps extends NodeDeps<"clock" | "log" | "catalog"> {
  readonly folders: Pick<Folders, "names" | "read" | "remove" | "write">;
  /** A dedicated folder for the logs. */
  readonly dir: string;
}

const PREFIX = "ended-sandbox/";
const SUFFIX = ".log";

interface Ended {
  readonly info: SandboxInfo;
  /** Length of the kept log. */
  readonly logBytes: number;
}

const getProject = ({ info }: Ended) => info.project;
const endedAt = ({ info }: Ended): string => info.end?.at ?? info.created_at;

const sizes = new WeakMap<Ended, number>();

function recordBytes(one: Ended): number {
  const bytes = sizes.get(one) ?? Buffer.byteLength(JSON.stringify(one.info));
  sizes.set(one, bytes);
  return bytes;
}

/** Picks the records that exceed a project's share of their number, of logs or of memory. */
function findExcess(all: readonly Ended[]): Ended[] {
  const kept = new Set(
    all.toSorted((a, b) => Number(endedAt(a) > endedAt(b)) - Number(endedAt(a) < endedAt(b))),
  );
  const drop = (items: Ended[], limits: ShareLimits, getSize?: (one: Ended) => number): void => {
    for (const one of findSurplus(items, limits, getProject, getSize)) kept.delete(one);
  };
  drop([...kept], LIMITS.endedSandboxesKept);
  const withLogs = [...kept].filter(({ logBytes }) => logBytes > 0);
  drop(withLogs, LIMITS.endedLogsBytes, ({ logBytes }) => logBytes);
  // The largest go first, so that large records displace no ordinary record.
  const largestFirst = [...kept].sort((a, b) => recordBytes(b) - recordBytes(a));
  drop(largestFirst, LIMITS.endedRecordsBytes, recordBytes);
  return all.filter((one) => !kept.has(one));
}

export class EndedSandboxes {
  readonly #deps: EndedDeps;
  readonly #kept = new Map<string, Ended>();
  readonly #logBytes = new Map<string, number>();

  constructor(deps: EndedDeps) {
    this.#deps = deps;
  }

  /** Reads what earlier runs have kept, and drops what is too old. */
  async load(): Promise<void> {
    const { catalog } = this.#deps;
    for await (const [key, row] of catalog.table("setting").range({ prefix: PREFIX })) {
      this.#kept.set(key.slice(PREFIX.length), row as Ended);
    }
    await this.trim();
    const { folders, dir } = this.#deps;
    for (const name of await folders.names(dir).catch(() => [])) {
      if (!this.#kept.has(name.replace(/\.log(\.new)?$/, "")))
        await folders.remove(join(dir, name));
    }
  }

  /** Newest first. */
  list(): readonly SandboxInfo[] {
    const all = [...this.#kept.values()].filter((one) => !this.#isOld(one));
    return all.sort((a, b) => (endedAt(a) < endedAt(b) ? 1 : -1)).map(({ info }) => info);
  }

  /** Stores the tail of a log. On a full disk the log is lost, but the sandbox is still deleted. */
  async keepLog(sandboxId: string, { bytes }: LogPart): Promise<void> {
    this.#logBytes.delete(sandboxId);
    if (bytes.length === 0) return;
    const part = Buffer.from(bytes.subarray(-LIMITS.endedLogBytes));
    try {
      // One character for each byte, because a log may contain anything.
      await this.#deps.folders.write(this.#path(sandboxId), part.toString("latin1"));
      this.#logBytes.set(sandboxId, part.length);
    } catch (error) {
      const fields = { sandbox_id: sandboxId, reason: errorText(error) };
      this.#deps.log.warn("the log of an ended sandbox could not be kept", fields);
    }
  }

  async log(sandboxId: string): Promise<LogPart> {
    const text = await this.#deps.folders.read(this.#path(sandboxId));
    return { position: 0, bytes: Buffer.from(text ?? "", "latin1") };
  }

  /** Adds the record of a sandbox that is deleted now. */
  keep(info: SandboxInfo): void {
    const { sandbox_id: id } = info;
    // Deleting the key first keeps the newest record at the end of the map.
    this.#kept.delete(id);
    this.#kept.set(id, { info, logBytes: this.#logBytes.get(id) ?? 0 });
    this.#logBytes.delete(id);
  }

  /** Gives the record's row, for the write that deletes the sandbox's own row. */
  toWrites(sandboxId: string): LocalWrite[] {
    const value = this.#kept.get(sandboxId);
    return value === undefined ? [] : [{ table: "setting", key: PREFIX + sandboxId, value }];
  }

  /**
   * Removes the oldest records above the limits. If the disk is full, the next start removes them.
   */
  async trim(): Promise<void> {
    const all = [...this.#kept.values()];
    const old = new Set(all.filter((one) => this.#isOld(one)));
    const excess = findExcess(all.filter((one) => !old.has(one)));
    const gone = [...old, ...excess].map(({ info }) => info.sandbox_id);
    if (gone.length === 0) return;
    for (const id of gone) this.#kept.delete(id);
    const local = gone.map((id): LocalWrite => ({ table: "setting", key: `${PREFIX}${id}` }));
    try {
      await this.#deps.catalog.merge([], { local, sync: false });
      for (const id of gone) await this.#deps.folders.remove(this.#path(id));
    } catch (err) {
      this.#deps.log.warn("old records of deleted sandboxes could not be removed", { err });
    }
  }

  #isOld(one: Ended): boolean {
    return this.#deps.clock.now() - Date.parse(endedAt(one)) > LIMITS.endedSandboxMs;
  }

  #path(sandboxId: string): string {
    return join(this.#deps.dir, `${sandboxId}${SUFFIX}`);
  }
}
