/**
 * The volumes on this node's disk. Each is an image, and a record beside it with what the image
 * does not say. A volume exists as long as its image: without a record it is still there. Names
 * are qualified by their project, whose files are `PROJECT.NAME.ext4`. A snapshot is another image,
 * with the same layers, and exists when the volume's record lists it. A dot of a name is a
 * plus sign in its files' names.
 */
import { basename, join } from "node:path";
import {
  maySee,
  AppError,
  creationInProgressError,
  CONTENT_FOLDER,
  type CreateVolumeRequest,
  type Folders,
  LAYERS_SUFFIX,
  type LinkedFile,
  type SandboxFile,
  type VolumeImages,
  allEnded,
  errorText,
  groupImageFiles,
  splitName,
  timestampNow,
  volumeKey,
  completeOwner,
  withoutUndefined,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { VolumeCopies, type VolumeCopyHooks } from "./copy-hooks.ts";
import {
  imageNames,
  recordSchema,
  snapshotImageName,
  withCopies,
  type StoredSnapshot,
  type StoredVolume,
} from "./volume-record.ts";

export type { StoredVolume };

export interface VolumeDeps extends NodeDeps<"clock" | "log"> {
  readonly folders: Pick<Folders, "names" | "read" | "remove" | "write">;
  /** Absent where no sandbox can have a volume. */
  readonly images?: VolumeImages;
  /** Absent where no volume can have copies. */
  readonly getCopyHooks?: () => VolumeCopyHooks;
  readonly dirs: Readonly<Record<"volumes" | "volume-snapshots", string>>;
}

const IMAGE = ".ext4";
const RECORD = ".json";
const MOVED = "moved";

const toName = (file: string): string =>
  file.slice(0, -IMAGE.length).replace(".", "/").replaceAll("+", ".");

/** Names each image once, whether it has a folder of layers, a raw file, or both. */
const toImageFiles = (names: readonly string[]): string[] => [
  ...new Set(
    names.map((name) =>
      name.endsWith(IMAGE + LAYERS_SUFFIX) ? name.slice(0, -LAYERS_SUFFIX.length) : name,
    ),
  ),
];

export class Volumes {
  readonly copies: VolumeCopies;
  readonly #deps: VolumeDeps;
  readonly #known = new Map<string, StoredVolume>();
  /** Why files were unusable when they were last read, by their paths. */
  readonly #damage = new Map<string, { readonly volume: string; readonly reason: string }>();
  /** Volumes whose record may be intact, although reading it has failed. */
  readonly #unread = new Set<string>();
  readonly #making = new Set<string>();
  /** What is being done to volumes, by their names: see `hold`. */
  readonly #held = new Map<string, string>();

  constructor(deps: VolumeDeps) {
    this.copies = new VolumeCopies(deps.getCopyHooks);
    this.#deps = deps;
  }

  /** Finds the volumes of earlier runs, and removes what they left unfinished. */
  async load(): Promise<void> {
    const { dirs, log } = this.#deps;
    const copies = await this.#listFiles(dirs["volume-snapshots"]);
    const snapshots = copies.filter((file) => file.endsWith(IMAGE)).map(toName);
    const files = new Set(await this.#listFiles(dirs.volumes));
    for (const file of files) {
      // A record without its image would be taken for that of a volume that arrives later.
      const isRecord = file.endsWith(RECORD) && files.has(file.slice(0, -RECORD.length) + IMAGE);
      if (file.endsWith(IMAGE)) await this.#find(toName(file), snapshots);
      else if (!isRecord) {
        if (file.endsWith(RECORD))
          log.warn("a volume's record has no image, and is removed", { file });
        await this.#removeFile(join(dirs.volumes, file));
      }
    }
    const listed = new Set(this.list().flatMap(imageNames));
    for (const file of copies) {
      const name = toName(file);
      // Without its volume a snapshot may be all that is left, for example of a disk that is not
      // mounted.
      const isKept = listed.has(name) || !this.#known.has(name.replace(/:.*/, ""));
      if (!file.endsWith(IMAGE) || !isKept)
        await this.#removeFile(join(dirs["volume-snapshots"], file));
    }
  }

  /** @throws AppError config_invalid: a new volume could overwrite an image that was not listed */
  async #listFiles(dir: string): Promise<string[]> {
    const names = await this.#deps.folders.names(dir).catch((cause: unknown) => {
      throw new AppError("config_invalid", `the folder ${dir} cannot be read`, { cause });
    });
    // If the folder is a disk of its own, fsck puts recovered images there.
    return toImageFiles(names.filter((name) => name !== "lost+found" && name !== CONTENT_FOLDER));
  }

  /** @param snapshots the names of all images of snapshots */
  async #find(name: string, snapshots: readonly string[]): Promise<void> {
    const { folders, images, clock, log } = this.#deps;
    const path = this.#file(name, RECORD);
    const isIntact = (image: string) =>
      this.assertIntact(image).then(
        () => true,
        () => false,
      );
    try {
      this.#unread.add(name);
      const text = await folders.read(path);
      this.#unread.delete(name);
      if (text === undefined) throw new Error("it is missing");
      const volume = { ...splitName(name), ...recordSchema.parse(JSON.parse(text)) };
      this.#known.set(name, volume);
      const [mayGrow] = await Promise.all(imageNames(volume).map(isIntact));
      // Growing an image that was cut off would hide the damage.
      if (mayGrow !== true) return;
      // Completes a resize that a crash has interrupted.
      await images?.grow(this.imagePath(name), volume.size_bytes).catch((err: unknown) => {
        log.warn("a volume's image cannot be given its size", { volume: name, err });
      });
    } catch (error) {
      this.#noteDamage(name, path, error);
      const created_at = timestampNow(clock);
      const prefix = snapshotImageName(name, "");
      const found: StoredSnapshot[] = [];
      for (const snapshot of snapshots.filter((image) => image.startsWith(prefix))) {
        found.push({
          name: snapshot.slice(prefix.length),
          ...(await this.#measure(snapshot)),
          created_at,
        });
      }
      const { size_bytes } = await this.#measure(name);
      this.#known.set(name, withSnapshots({ ...splitName(name), size_bytes, created_at }, found));
    }
  }

  #noteDamage(image: string, path: string, cause: unknown): AppError {
    const damage = { volume: image, reason: `${path} is damaged: ${errorText(cause)}` };
    if (!this.#damage.has(path))
      this.#deps.log.warn("a volume's file is damaged, and is kept", damage);
    this.#damage.set(path, damage);
    return new AppError("volume_damaged", `volume ${image}: ${damage.reason}`);
  }

  /** @param image one of a volume's `imageNames` @throws AppError volume_damaged */
  async assertIntact(image: string): Promise<void> {
    const path = this.imagePath(image);
    await this.#deps.images?.check(path).catch((cause: unknown) => {
      throw this.#noteDamage(image, path, cause);
    });
    this.#damage.delete(path);
  }

  /** Lists the damage that the start or a later use has found. */
  listDamage = () => [...this.#damage.values()];

  async #removeFile(path: string): Promise<void> {
    const { folders, images = folders } = this.#deps;
    await (path.endsWith(IMAGE) ? images : folders).remove(path);
    this.#damage.delete(path);
  }

  async #measure(image: string): Promise<Pick<StoredSnapshot, "size_bytes" | "used_bytes">> {
    const found = await this.#deps.images?.measure(this.imagePath(image)).catch(() => undefined);
    return { size_bytes: found?.sizeBytes ?? 0, used_bytes: found?.usedBytes ?? 0 };
  }

  /** Ordered by name. @param project only those of this project */
  list(project?: string): readonly StoredVolume[] {
    return [...this.#known.values().filter((volume) => maySee({ project }, volume))].sort((a, b) =>
      volumeKey(a) < volumeKey(b) ? -1 : 1,
    );
  }

  get = (name: string): StoredVolume | undefined => this.#known.get(name);
  has = (name: string): boolean => this.#known.has(name);
  /** @param name of a volume, or one of its `imageNames` */
  imagePath = (name: string): string => this.#file(name, IMAGE);
  findByPath = (path: string): StoredVolume | undefined => this.get(toName(basename(path)));

  usedBytes = async (name: string): Promise<number> => (await this.#measure(name)).used_bytes;

  /** @throws AppError volume_not_found */
  require(name: string): StoredVolume {
    const volume = this.#known.get(name);
    if (volume !== undefined) return volume;
    throw new AppError("volume_not_found", `volume ${name} not found`);
  }

  /**
   * @param options.from the image of a snapshot to begin with
   * @throws AppError volume_already_exists, driver_unsupported
   */
  async create(
    name: string,
    sizeBytes: number,
    by: string,
    {
      from,
      copies = 1,
      ...fields
    }: Pick<CreateVolumeRequest, "from" | "copies" | "labels" | "owner" | "client_data"> &
      Pick<StoredVolume, "allows_inner_volumes"> = {},
  ): Promise<StoredVolume> {
    const { clock } = this.#deps;
    const images = this.images;
    const record = {
      size_bytes: sizeBytes,
      created_at: timestampNow(clock),
      created_by: by,
      ...completeOwner(withoutUndefined(fields)),
    };
    const made = withCopies({ ...splitName(name), ...record }, copies);
    this.#reserveName(name);
    try {
      await this.#assertNoOtherSnapshots(made);
      await this.#writeRecord(made);
      if (from === undefined) await images.make(this.imagePath(name), sizeBytes);
      else await this.#fill(made, from);
      this.#known.set(name, made);
      return made;
    } catch (error) {
      await this.discard(made).catch(() => undefined);
      throw error;
    } finally {
      this.#making.delete(name);
    }
  }

  /**
   * Creates a volume with its snapshots from the verified layers of a backup.
   * @param layers of each image, in the order of `imageNames`
   * @throws AppError volume_already_exists; Error if the layers are no disk with a file system
   */
  async createFromLayers(
    volume: StoredVolume,
    layers: readonly (readonly SandboxFile[])[],
  ): Promise<void> {
    const { images } = this;
    const key = volumeKey(volume);
    this.#reserveName(key);
    try {
      await this.#clearFor(volume);
      await this.#writeRecord(volume);
      // The volume exists from its own image on, so that image is the last.
      for (const [index, name] of [...imageNames(volume).entries()].reverse()) {
        await images.import(this.imagePath(name), layers[index] ?? []);
        await images.check(this.imagePath(name));
      }
      // A volume may have grown since its last layer.
      await images.grow(this.imagePath(key), volume.size_bytes);
      this.#known.set(key, volume);
    } catch (error) {
      await this.discard(volume).catch(() => undefined);
      throw error;
    } finally {
      this.#making.delete(key);
    }
  }

  /** @throws AppError volume_already_exists; volume_busy while a volume may yet come or stay */
  #reserveName(name: string): void {
    if (this.#known.has(name))
      throw new AppError("volume_already_exists", `this node has a volume ${name}`);
    if (this.#making.has(name) || this.#held.has(name))
      throw creationInProgressError("volume", name);
    this.#making.add(name);
  }

  /** The caller holds the volume, as for the next three methods. */
  async grow(name: string, sizeBytes: number): Promise<void> {
    await this.assertIntact(name);
    // The record comes first, so that no volume is larger than its quota counts.
    await this.accept({ ...this.require(name), size_bytes: sizeBytes });
    await this.images.grow(this.imagePath(name), sizeBytes);
  }

  /** @param write copies the volume's image to the path that it gets */
  async addSnapshot(
    key: string,
    name: string,
    by: string,
    write: (to: string) => Promise<void>,
  ): Promise<void> {
    const image = snapshotImageName(key, name);
    const created_at = timestampNow(this.#deps.clock);
    await this.assertIntact(key);
    await write(this.imagePath(image));
    const volume = this.require(key);
    const sizes = { size_bytes: volume.size_bytes, used_bytes: await this.usedBytes(image) };
    const made = { name, ...sizes, created_at, created_by: by };
    // After a failure the record may list the image or not. The next start finds out.
    await this.accept(withSnapshots(volume, [...(volume.snapshots ?? []), made]));
  }

  async removeSnapshot(key: string, name: string): Promise<void> {
    const volume = this.require(key);
    const others = (volume.snapshots ?? []).filter((snapshot) => snapshot.name !== name);
    await this.accept(withSnapshots(volume, others));
    await this.#removeFile(this.imagePath(snapshotImageName(key, name)));
  }

  /** Replaces the volume's image by a copy of a snapshot's image. */
  restore = (name: string, from: string): Promise<void> => this.#fill(this.require(name), from);

  /** Returns the space that a copy of the image needs. */
  measureCopy = (image: string): Promise<number> =>
    this.images.measure(this.imagePath(image)).then(
      ({ flatBytes }) => flatBytes,
      () => 0,
    );

  async #fill(volume: StoredVolume, from: string): Promise<void> {
    const path = this.imagePath(volumeKey(volume));
    try {
      await this.assertIntact(from);
      await this.images.copy(this.imagePath(from), path);
      await this.images.grow(path, volume.size_bytes);
    } catch (error) {
      if (this.list().some((volume) => imageNames(volume).includes(from))) throw error;
      // A new volume does not hold its source, so that several can be made at once.
      this.#damage.delete(this.imagePath(from));
      const what = `the snapshot ${from} was deleted or moved while it was being copied`;
      throw new AppError("volume_busy", what);
    }
    this.#damage.delete(path);
  }

  /** From the moment of the call no sandbox gets the volume. @throws AppError volume_not_found */
  async remove(name: string): Promise<StoredVolume> {
    const gone = this.require(name);
    this.#known.delete(name);
    this.#making.add(name);
    let left = gone;
    try {
      // Snapshots go first: those without a volume would be kept.
      if (gone.snapshots !== undefined) await this.#writeRecord((left = withSnapshots(gone, [])));
      for (const path of await this.#listSnapshotFiles(name)) await this.#removeFile(path);
      await this.#removeFile(this.imagePath(name));
    } catch (error) {
      this.#known.set(name, left);
      this.#making.delete(name);
      throw error;
    }
    this.#unread.delete(name);
    await this.#removeFile(this.#file(name, RECORD)).finally(() => this.#making.delete(name));
    return gone;
  }

  isHeld = (name: string): boolean => this.#held.has(name);

  /** @throws AppError move_in_progress, volume_busy */
  assertNotHeld = (name: string): void => {
    const activity = this.#held.get(name);
    if (activity === undefined) return;
    const code = activity === MOVED ? "move_in_progress" : "volume_busy";
    throw new AppError(code, `volume ${name} is being ${activity}`);
  };

  /**
   * Keeps sandboxes and requests from the volumes, and their names from new volumes.
   * @param activity completes "volume data is being …"
   * @returns a function that ends this
   * @throws AppError move_in_progress, volume_busy
   */
  hold(names: readonly string[], activity = MOVED): () => void {
    for (const name of names) {
      this.assertNotHeld(name);
      if (this.#making.has(name)) throw creationInProgressError("volume", name);
    }
    for (const name of names) this.#held.set(name, activity);
    return () => names.forEach((name) => this.#held.delete(name));
  }

  /** Forgets an image that `load` has found, and that a move has not handed over yet. */
  conceal(name: string): void {
    this.#known.delete(name);
    this.#unread.delete(name);
  }

  /** Stores a volume's record. This makes the images that a move has written a volume. */
  async accept(volume: StoredVolume): Promise<void> {
    const key = volumeKey(volume);
    const path = this.#file(key, RECORD);
    if (this.#unread.has(key)) {
      const advice = "repair or remove that file, and restart the daemon";
      throw new AppError("volume_damaged", `volume ${key}: ${path} could not be read: ${advice}`);
    }
    await this.#writeRecord(volume);
    this.#damage.delete(path);
    this.#known.set(key, volume);
  }

  /**
   * Creates the images of volumes that are arriving, from the verified files of a checkpoint.
   * @throws AppError wire_invalid: only these volumes' names are reserved, and names become paths
   */
  async importImages(
    volumes: readonly StoredVolume[],
    files: readonly Pick<SandboxFile, "name" | "path">[],
  ): Promise<void> {
    const images = groupImageFiles(files);
    if (volumes.flatMap(imageNames).join() !== [...images.keys()].join())
      throw new AppError("wire_invalid", "the checkpoint has images of other volumes");
    for (const volume of volumes) await this.#clearFor(volume);
    await allEnded(
      [...images].map(([name, parts]) => this.images.import(this.imagePath(name), parts)),
    );
    // A volume may have grown since its last layer.
    for (const volume of volumes)
      await this.images.grow(this.imagePath(volumeKey(volume)), volume.size_bytes);
  }

  /** Leaves out images whose index cannot be read, which `assertIntact` reports. */
  *listLinks(): Generator<LinkedFile> {
    for (const name of this.list().flatMap(imageNames)) {
      try {
        yield* this.images
          .listLayers(this.imagePath(name))
          .map((file) => ({ ...file, owner: `volume ${name}` }));
      } catch {
        continue;
      }
    }
  }

  /** Removes what a failed creation, restore or move has written. */
  async discard(volume: StoredVolume): Promise<void> {
    const key = volumeKey(volume);
    if (this.#known.has(key)) return;
    for (const name of imageNames(volume).reverse()) await this.#removeFile(this.imagePath(name));
    await this.#removeFile(this.#file(key, RECORD));
  }

  /** Removes what an interrupted arrival of the same volume has left. */
  async #clearFor(volume: StoredVolume): Promise<void> {
    await this.#assertNoOtherSnapshots(volume);
    await this.discard(volume);
  }

  /**
   * The next start would remove the snapshots that a new volume of their name does not list.
   * @throws AppError volume_damaged
   */
  async #assertNoOtherSnapshots(volume: StoredVolume): Promise<void> {
    const key = volumeKey(volume);
    const own = imageNames(volume).map(this.imagePath);
    const files = await this.#listSnapshotFiles(key);
    const [other] = files.filter((path) => path.endsWith(IMAGE) && !own.includes(path));
    if (other === undefined) return;
    const what = `volume ${key} has lost its image, and its snapshots may be all that is left of its files`;
    const hint =
      `move the image, or a snapshot such as ${other}${LAYERS_SUFFIX}, to ` +
      `${this.imagePath(key)}${LAYERS_SUFFIX} and restart the daemon; or delete the snapshots' folders`;
    throw new AppError("volume_damaged", what, { meta: { hint } });
  }

  #writeRecord(volume: StoredVolume): Promise<void> {
    const { name: _name, project: _project, ...record } = volume;
    const text = JSON.stringify({ format: 1, ...record });
    return this.#deps.folders.write(this.#file(volumeKey(volume), RECORD), text);
  }

  async #listSnapshotFiles(name: string): Promise<string[]> {
    const { folders, dirs } = this.#deps;
    const prefix = this.#file(snapshotImageName(name, ""), "");
    return toImageFiles(await folders.names(dirs["volume-snapshots"]))
      .map((file) => join(dirs["volume-snapshots"], file))
      .filter((path) => path.startsWith(prefix));
  }

  /** @throws AppError driver_unsupported */
  get images(): VolumeImages {
    const { images } = this.#deps;
    if (images !== undefined) return images;
    throw new AppError("driver_unsupported", "this node has no volumes");
  }

  #file(name: string, end: string): string {
    const dir = this.#deps.dirs[name.includes(":") ? "volume-snapshots" : "volumes"];
    return join(dir, `${name.replaceAll(".", "+").replace("/", ".")}${end}`);
  }
}

function withSnapshots(volume: StoredVolume, snapshots: StoredSnapshot[]): StoredVolume {
  const { snapshots: _earlier, ...rest } = volume;
  return snapshots.length === 0 ? rest : { ...rest, snapshots };
}
