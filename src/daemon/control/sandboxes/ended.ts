/**
 * Keeps the records and logs of deleted sandboxes for a while, so that somebody can still find out
 * why one ended. Both are bounded: the oldest are removed first, and the largest records when
 * their labels take too much memory.
 */
import { join } from "node:path";
import {
  LIMITS,
  errorText,
  type Folders,
  type LocalWrite,
  type LogPart,
  type SandboxInfo,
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

const endedAt = ({ info }: Ended): string => info.end?.at ?? info.created_at;

const sizes = new WeakMap<Ended, number>();

function recordBytes(one: Ended): number {
  const bytes = sizes.get(one) ?? Buffer.byteLength(JSON.stringify(one.info));
  sizes.set(one, bytes);
  return bytes;
}

/** Picks the largest records until the rest fits, so that large ones displace no ordinary one. */
function findOversized(all: readonly (readonly [string, Ended])[]): string[] {
  let excess = all.reduce((sum, [, one]) => sum + recordBytes(one), -LIMITS.endedRecordsBytes);
  if (excess <= 0) return [];
  const found: string[] = [];
  for (const [id, one] of [...all].sort(([, a], [, b]) => recordBytes(b) - recordBytes(a))) {
    if (excess <= 0) break;
    excess -= recordBytes(one);
    found.push(id);
  }
  return found;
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
    // The newest one is last.
    this.#kept.delete(id);
    this.#kept.set(id, { info, logBytes: this.#logBytes.get(id) ?? 0 });
    this.#logBytes.delete(id);
  }

  /** Gives the record's row, for the write that deletes the sandbox's own row. */
  toWrites(sandboxId: string): LocalWrite[] {
    const value = this.#kept.get(sandboxId);
    return value === undefined ? [] : [{ table: "setting", key: PREFIX + sandboxId, value }];
  }

  /** Removes the oldest ones above the limits. What a full disk keeps goes at the next start. */
  async trim(): Promise<void> {
    const all = [...this.#kept].sort(([, a], [, b]) => (endedAt(a) < endedAt(b) ? 1 : -1));
    let bytes = 0;
    const oldest = all.flatMap(([id, one], index) => {
      bytes += one.logBytes;
      const isOver = index >= LIMITS.endedSandboxesKept || bytes > LIMITS.endedLogsBytes;
      return isOver || this.#isOld(one) ? [id] : [];
    });
    const gone = [...new Set([...oldest, ...findOversized(all)])];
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
