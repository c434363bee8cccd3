/**
 * The volumes on this node's disk. Each is an image, and a record beside it with what the image
 * does not say. A volume exists as long as its image: without a record it is still there. Names
 * are qualified by their project, whose files are `PROJECT.NAME.ext4`.
 */
import { join } from "node:path";
import { z } from "zod";
import {
  AppError,
  timestampNow,
  splitName,
  volumeKey,
  type Clock,
  type Folders,
  type Log,
} from "../../../domain/index.ts";

/** Works on the images' files. */
export interface VolumeImages {
  /** Creates an empty file system. On failure there is no file. */
  make(path: string, bytes: number): Promise<void>;
  /** @throws Error when the file cannot be examined */
  measure(path: string): Promise<{ readonly sizeBytes: number; readonly usedBytes: number }>;
}

export interface VolumeDeps {
  readonly folders: Pick<Folders, "names" | "read" | "remove" | "write">;
  /** Absent where no sandbox can have a volume. */
  readonly images?: VolumeImages;
  readonly dir: string;
  readonly clock: Pick<Clock, "now">;
  readonly log: Log;
}

const recordSchema = z.object({
  format: z.literal(1),
  size_bytes: z.number(),
  created_at: z.string(),
  created_by: z.string().optional(),
  move_count: z.number().optional(),
});

export interface StoredVolume extends Omit<z.infer<typeof recordSchema>, "format"> {
  readonly name: string;
  readonly project?: string;
}

const IMAGE = ".ext4";
const RECORD = ".json";

export class Volumes {
  readonly #deps: VolumeDeps;
  readonly #known = new Map<string, StoredVolume>();
  readonly #making = new Set<string>();
  /** Volumes that are leaving this node, or coming to it. */
  readonly #moving = new Set<string>();

  constructor(deps: VolumeDeps) {
    this.#deps = deps;
  }

  /** Finds the volumes of earlier runs, and removes what they left unfinished. */
  async load(): Promise<void> {
    const { folders, dir } = this.#deps;
    for (const file of await folders.names(dir)) {
      if (file.endsWith(IMAGE)) await this.#find(file.slice(0, -IMAGE.length).replace(".", "/"));
      else if (!file.endsWith(RECORD)) await folders.remove(join(dir, file));
    }
  }

  async #find(name: string): Promise<void> {
    const { folders, images, clock, log } = this.#deps;
    try {
      const text = await folders.read(this.#file(name, RECORD));
      const { format: _format, ...record } = recordSchema.parse(JSON.parse(text ?? ""));
      this.#known.set(name, { ...splitName(name), ...record });
    } catch (error) {
      log.warn("a volume's record cannot be read; the volume is kept", {
        volume: name,
        err: error,
      });
      const size = await images?.measure(this.imagePath(name)).catch(() => undefined);
      const created_at = timestampNow(clock);
      this.#known.set(name, { ...splitName(name), size_bytes: size?.sizeBytes ?? 0, created_at });
    }
  }

  /** Ordered by name. */
  list(): readonly StoredVolume[] {
    return [...this.#known.values()].sort((a, b) => (volumeKey(a) < volumeKey(b) ? -1 : 1));
  }

  get = (name: string): StoredVolume | undefined => this.#known.get(name);
  has = (name: string): boolean => this.#known.has(name);
  imagePath = (name: string): string => this.#file(name, IMAGE);

  async usedBytes(name: string): Promise<number> {
    const found = await this.#deps.images?.measure(this.imagePath(name)).catch(() => undefined);
    return found?.usedBytes ?? 0;
  }

  /** Returns the space that each volume takes. */
  measureAll = (): Promise<number[]> =>
    Promise.all([...this.#known.keys()].map((key) => this.usedBytes(key)));

  /** @throws AppError volume_already_exists, driver_unsupported */
  async create(name: string, sizeBytes: number, by: string): Promise<StoredVolume> {
    const { folders, images, clock } = this.#deps;
    if (images === undefined) throw new AppError("driver_unsupported", "this node has no volumes");
    if (this.#known.has(name) || this.#making.has(name) || this.#moving.has(name)) {
      throw new AppError("volume_already_exists", `this node has a volume ${name}`);
    }
    this.#making.add(name);
    try {
      const created_at = timestampNow(clock);
      const record = { size_bytes: sizeBytes, created_at, created_by: by };
      await folders.write(this.#file(name, RECORD), JSON.stringify({ format: 1, ...record }));
      await images.make(this.imagePath(name), sizeBytes);
      const made = { ...splitName(name), ...record };
      this.#known.set(name, made);
      return made;
    } catch (error) {
      await folders.remove(this.#file(name, RECORD)).catch(() => undefined);
      throw error;
    } finally {
      this.#making.delete(name);
    }
  }

  /** From the moment of the call no sandbox gets the volume. @throws AppError volume_not_found */
  async remove(name: string): Promise<StoredVolume> {
    const gone = this.#known.get(name);
    if (gone === undefined) throw new AppError("volume_not_found", `volume ${name} not found`);
    this.#known.delete(name);
    try {
      await this.#deps.folders.remove(this.imagePath(name));
    } catch (error) {
      this.#known.set(name, gone);
      throw error;
    }
    await this.#deps.folders.remove(this.#file(name, RECORD));
    return gone;
  }

  /** @throws AppError move_in_progress */
  assertNotMoving = (name: string): void => {
    if (!this.#moving.has(name)) return;
    throw new AppError("move_in_progress", `volume ${name} is being moved`);
  };

  /**
   * Keeps sandboxes and requests from the volumes, and their names from new volumes, for a move.
   * @returns a function that ends this
   * @throws AppError move_in_progress, volume_already_exists
   */
  hold(names: readonly string[]): () => void {
    for (const name of names) {
      this.assertNotMoving(name);
      if (!this.#making.has(name)) continue;
      throw new AppError("volume_already_exists", `this node has a volume ${name}`);
    }
    for (const name of names) this.#moving.add(name);
    return () => names.forEach((name) => this.#moving.delete(name));
  }

  /** Forgets an image that `load` has found, and that a move has not handed over yet. */
  conceal = (name: string): void => void this.#known.delete(name);

  /** Makes the image that a move has written to `imagePath` a volume. */
  async accept(volume: StoredVolume): Promise<void> {
    const { name: _name, project: _project, ...record } = volume;
    const text = JSON.stringify({ format: 1, ...record });
    await this.#deps.folders.write(this.#file(volumeKey(volume), RECORD), text);
    this.#known.set(volumeKey(volume), volume);
  }

  /** Removes what a failed move has written. */
  async discard(name: string): Promise<void> {
    if (this.#known.has(name)) return;
    for (const end of [IMAGE, RECORD]) await this.#deps.folders.remove(this.#file(name, end));
  }

  #file = (name: string, end: string): string =>
    join(this.#deps.dir, `${name.replace("/", ".")}${end}`);
}
