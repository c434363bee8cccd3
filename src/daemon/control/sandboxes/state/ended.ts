/**
 * Keeps the records and logs of deleted sandboxes for a while, so that users can find out why a
 * sandbox has ended. Each project has a share of the records and logs. Above its share a project
 * loses its oldest entries, or its largest records if their labels take too much memory.
 */
import { join } from "node:path";
import {
  FairShares,
  LIMITS,
  errorText,
  findSandbox,
  findSurplus,
  type Folders,
  type LocalWrite,
  type LogPart,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import { SandboxNames } from "./sandbox-names.ts";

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
  /** Bytes of the log before those that are kept. */
  readonly logPosition?: number;
}

const getProject = ({ info }: Ended) => info.project;
const endedAt = ({ info }: Ended): string => info.end?.at ?? info.created_at;
const newestFirst = (a: Ended, b: Ended): number => (endedAt(a) < endedAt(b) ? 1 : -1);

/** Finding the largest records takes a pass over all, so it makes room for further records. */
const RECORDS_AFTER_TRIM = {
  each: 0.98 * LIMITS.endedRecordsBytes.each,
  total: 0.98 * LIMITS.endedRecordsBytes.total,
};

export class EndedSandboxes {
  readonly #deps: EndedDeps;
  /** By id, in the order of their deletion. */
  readonly #kept = new FairShares<string, Ended>(LIMITS.endedSandboxesKept);
  readonly #withLogs = new FairShares<string, Ended>(LIMITS.endedLogsBytes);
  readonly #names = new SandboxNames<Ended>();
  readonly #recordBytes = new Map<Ended, number>();
  #allRecordBytes = 0;
  /** Ids of the records that are dropped, and whose rows and logs are still there. */
  readonly #dropped = new Set<string>();
  /** Of the sandboxes whose log is kept, and whose record is still to come. */
  readonly #keptLogs = new Map<string, Omit<Ended, "info">>();

  constructor(deps: EndedDeps) {
    this.#deps = deps;
  }

  /** Reads what earlier runs have kept, and drops what is too old. */
  async load(): Promise<void> {
    const { catalog } = this.#deps;
    const rows: Ended[] = [];
    for await (const [, row] of catalog.table("setting").range({ prefix: PREFIX }))
      rows.push(row as Ended);
    rows.sort((a, b) => Number(endedAt(a) > endedAt(b)) - Number(endedAt(a) < endedAt(b)));
    for (const row of rows) this.#add(row);
    await this.trim();
    const { folders, dir } = this.#deps;
    for (const name of await folders.names(dir).catch(() => [])) {
      if (this.#kept.get(name.replace(/\.log(\.new)?$/, "")) === undefined)
        await folders.remove(join(dir, name));
    }
  }

  /** Newest first. */
  list(): readonly SandboxInfo[] {
    const all = [...this.#recordBytes.keys()].filter((key) => !this.#isOld(key));
    return all.sort(newestFirst).map(({ info }) => info);
  }

  /** Finds a sandbox of `list` by its id, or the newest one with that name. */
  find(idOrName: string, isWanted: (info: SandboxInfo) => boolean): SandboxInfo | undefined {
    const named = this.#names.list(idOrName).filter((name) => !this.#isOld(name));
    const infos = named.sort(newestFirst).map(({ info }) => info);
    return findSandbox(infos.filter(isWanted), idOrName);
  }

  /** Stores the tail of a log. On a full disk the log is lost, but the sandbox is still deleted. */
  async keepLog(sandboxId: string, { position, bytes }: LogPart): Promise<void> {
    this.#keptLogs.delete(sandboxId);
    if (bytes.length === 0) return;
    const part = Buffer.from(bytes.subarray(-LIMITS.endedLogBytes));
    try {
      // One character for each byte, because a log may contain anything.
      await this.#deps.folders.write(this.#path(sandboxId), part.toString("latin1"), {
        isInPlace: true,
      });
      const logPosition = position + bytes.length - part.length;
      this.#keptLogs.set(sandboxId, {
        logBytes: part.length,
        ...(logPosition > 0 && { logPosition }),
      });
    } catch (error) {
      const fields = { sandbox_id: sandboxId, reason: errorText(error) };
      this.#deps.log.warn("the log of an ended sandbox could not be kept", fields);
    }
  }

  async log(sandboxId: string): Promise<LogPart> {
    const text = await this.#deps.folders.read(this.#path(sandboxId));
    const position = this.#kept.get(sandboxId)?.logPosition ?? 0;
    return { position, bytes: Buffer.from(text ?? "", "latin1") };
  }

  /** Adds the record of a sandbox that is deleted now. */
  keep(info: SandboxInfo): void {
    const { sandbox_id: id } = info;
    this.#add({ info, logBytes: 0, ...this.#keptLogs.get(id) });
    this.#keptLogs.delete(id);
  }

  #add(ended: Ended): void {
    const { sandbox_id: id, project } = ended.info;
    const earlier = this.#kept.get(id);
    if (earlier !== undefined) this.#drop(earlier);
    this.#dropped.delete(id);
    const bytes = Buffer.byteLength(JSON.stringify(ended.info));
    this.#recordBytes.set(ended, bytes);
    this.#allRecordBytes += bytes;
    this.#names.set(ended, ended.info);
    for (const { value } of this.#kept.set(project, id, ended)) this.#drop(value);
    if (ended.logBytes === 0) return;
    for (const { value } of this.#withLogs.set(project, id, ended, ended.logBytes))
      this.#drop(value);
  }

  #drop(ended: Ended): void {
    const { sandbox_id: id } = ended.info;
    this.#kept.delete(id);
    this.#withLogs.delete(id);
    this.#names.delete(ended);
    this.#allRecordBytes -= this.#recordBytes.get(ended) ?? 0;
    this.#recordBytes.delete(ended);
    this.#dropped.add(id);
  }

  /** The largest go first, so that large records displace no ordinary record. */
  #dropLargest(): void {
    const { each, total } = LIMITS.endedRecordsBytes;
    if (this.#allRecordBytes <= Math.min(each, total)) return;
    const getBytes = (ended: Ended) => this.#recordBytes.get(ended) ?? 0;
    const all = [...this.#recordBytes.keys()].sort((a, b) => getBytes(b) - getBytes(a));
    for (const ended of findSurplus(all, RECORDS_AFTER_TRIM, getProject, getBytes))
      this.#drop(ended);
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
    for (const key of this.#recordBytes.keys()) {
      if (!this.#isOld(key)) break;
      this.#drop(key);
    }
    this.#dropLargest();
    if (this.#dropped.size === 0) return;
    const gone = [...this.#dropped];
    this.#dropped.clear();
    const local = gone.map((id): LocalWrite => ({ table: "setting", key: `${PREFIX}${id}` }));
    try {
      await this.#deps.catalog.merge([], { local, sync: false });
      for (const id of gone) await this.#deps.folders.remove(this.#path(id), { mayReturn: true });
    } catch (err) {
      this.#deps.log.warn("old records of deleted sandboxes could not be removed", { err });
    }
  }

  #isOld(ended: Ended): boolean {
    return this.#deps.clock.now() - Date.parse(endedAt(ended)) > LIMITS.endedSandboxMs;
  }

  #path(sandboxId: string): string {
    return join(this.#deps.dir, `${sandboxId}${SUFFIX}`);
  }
}
