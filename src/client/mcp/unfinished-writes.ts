/**
 * Keeps both contents of a file on this machine while it is written. A write begins by emptying the
 * file, and a server that is killed cannot put it back, so the next server does.
 */
import { randomBytes } from "node:crypto";
import { mkdir, readFile, readdir, rm, stat, writeFile } from "node:fs/promises";
import { hostname } from "node:os";
import { join } from "node:path";
import { z } from "zod";
import type { CliIo } from "../api/io.ts";
import { toStatePath } from "../api/state-folder.ts";

/** After this time nothing is repaired, and only the originals of the user's files stay. */
const KEEP_MS = 30 * 24 * 3_600_000;
const [NOTE, ORIGINAL, WANTED] = ["write.json", "original", "wanted"];

const noteSchema = z.object({
  host: z.string(),
  pid: z.number().int().positive(),
  sandbox_id: z.string(),
  path: z.string(),
  /** Owns a file that is new. */
  user: z.string().optional(),
  /** The folder of `-v` in which the path lies, by which any sandbox with it reaches the file. */
  folder: z.object({ source: z.string(), path: z.string() }).optional(),
  /** The sandbox has a writable folder, into which any path may lead by a link. */
  may_be_users: z.boolean(),
  has_original: z.boolean(),
});

export type WriteTarget = Omit<z.infer<typeof noteSchema>, "host" | "pid" | "has_original">;
export type UnfinishedWrite = z.infer<typeof noteSchema> & { readonly dir: string };

export interface WriteContents {
  readonly bytes: Buffer;
  /** Undefined if the file is new, or too large to keep. */
  readonly original: Buffer | undefined;
}

export const toOriginalPath = ({ dir }: UnfinishedWrite): string => join(dir, ORIGINAL);

function isAlive(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === "EPERM";
  }
}

export class UnfinishedWrites {
  readonly #io: CliIo;
  /** The folders of this server's writes that are under way. */
  readonly #active = new Set<string>();

  constructor(io: CliIo) {
    this.#io = io;
  }

  /** The caller ends the write with `remove` or `abandon`. */
  async begin(target: WriteTarget, { bytes, original }: WriteContents): Promise<UnfinishedWrite> {
    const dir = join(this.#findFolder(), randomBytes(6).toString("hex"));
    const has_original = original !== undefined;
    const note = { ...target, host: hostname(), pid: process.pid, has_original };
    // The user's only copy must also outlast a power cut.
    const options = { mode: 0o600, flush: target.may_be_users && has_original };
    this.#active.add(dir);
    try {
      await mkdir(dir, { recursive: true, mode: 0o700 });
      if (has_original) await writeFile(join(dir, ORIGINAL), original, options);
      await writeFile(join(dir, WANTED), bytes, options);
      // Last, so that a folder with a note is complete.
      await writeFile(join(dir, NOTE), JSON.stringify(note), options);
    } catch (error) {
      await this.remove({ dir });
      throw error;
    }
    return { ...note, dir };
  }

  /** Leaves the write to a later repair. */
  abandon = ({ dir }: UnfinishedWrite): void => void this.#active.delete(dir);

  /** Never rejects: a repair of a file that is whole changes nothing. */
  async remove({ dir }: Pick<UnfinishedWrite, "dir">, { keepsOriginal = false } = {}) {
    for (const path of [join(dir, NOTE), keepsOriginal ? join(dir, WANTED) : dir])
      await rm(path, { recursive: true, force: true }).catch(() => undefined);
    this.#active.delete(dir);
  }

  /** Lists the writes on which no server works any more, and removes those that have expired. */
  async listAbandoned(): Promise<UnfinishedWrite[]> {
    const list = async () => {
      const folder = this.#findFolder();
      return (await readdir(folder)).map((name) => join(folder, name));
    };
    const dirs = await list().catch(() => []);
    // Another server may remove a folder at any time.
    const found = await Promise.all(dirs.map((dir) => this.#read(dir).catch(() => undefined)));
    return found.filter((write) => write !== undefined);
  }

  async readContents(write: UnfinishedWrite): Promise<WriteContents> {
    return {
      bytes: await readFile(join(write.dir, WANTED)),
      original: write.has_original ? await readFile(toOriginalPath(write)) : undefined,
    };
  }

  #findFolder = (): string => toStatePath(this.#io, "mcp-originals");

  async #read(dir: string): Promise<UnfinishedWrite | undefined> {
    if (this.#active.has(dir)) return undefined;
    const path = join(dir, NOTE);
    const note = noteSchema.parse(JSON.parse(await readFile(path, "utf8")));
    if (note.host !== hostname() || (note.pid !== process.pid && isAlive(note.pid)))
      return undefined;
    const isOld = this.#io.clock.now() - (await stat(path)).mtimeMs > KEEP_MS;
    if (!isOld) return { ...note, dir };
    await this.remove({ dir }, { keepsOriginal: note.may_be_users && note.has_original });
    return undefined;
  }
}
