/**
 * The holder's side: keeps checkpoints of other nodes' subjects, and the templates below them,
 * until a quorum says that they are no longer needed.
 */
import {
  AppError,
  CONTENT_FOLDER,
  KeyedLock,
  isSharedContent,
  needsCheckpoint,
  parseOwnerRecordId,
  withoutHolder,
} from "../../../../domain/index.ts";
import type { ScrubbedFile } from "../../content/content-scrub.ts";
import type { WorkKind } from "../../../../system/work/work-queue.ts";
import { CopyFiles, type HeldCopy } from "./copy-files.ts";
import type { CopyDeps } from "./deps.ts";
import { fetchRootfs } from "../moves/fetch-rootfs.ts";
import type { CheckpointRef, SavedCheckpoint } from "./holder.ts";
import { toNodeSource } from "./holders.ts";
import type { ChunkSource, Transfer } from "../../transfer/transfer-rpc.ts";

const PREFIX = "copies/";
/** For how long the manifests of a served checkpoint are kept. */
const REMEMBERED_MS = 60_000;

export class HeldCopies implements WorkKind {
  readonly name = "held-copies";
  readonly #deps: CopyDeps;
  /** By record id, newest first. */
  readonly #held = new Map<string, readonly HeldCopy[]>();
  readonly #lock = new KeyedLock();
  /** By checkpoint id. */
  readonly #sources = new Map<string, Promise<ChunkSource>>();

  constructor(deps: CopyDeps) {
    this.#deps = deps;
  }

  /**
   * Call this before the sandboxes are recovered, which releases the refs that nothing explains.
   */
  async load(): Promise<void> {
    const { catalog, folders, copiesDir } = this.#deps;
    for await (const [key, row] of catalog.table("setting").range({ prefix: PREFIX })) {
      this.#remember(key.slice(PREFIX.length), row as HeldCopy[]);
    }
    // The folders of interrupted first transfers are collected like the others, unless their row
    // is only unreadable. If the folders cannot be listed, none is collected.
    const unread = new Set(catalog.quarantinedRows().map(({ id }) => id));
    for (const name of await folders.names(copiesDir).catch(() => [])) {
      if (name === CONTENT_FOLDER) continue;
      if (!this.#held.has(name) && !unread.has(PREFIX + name)) this.#held.set(name, []);
    }
  }

  find = ({ record_id, checkpoint_id }: CheckpointRef): HeldCopy | undefined =>
    this.#held.get(record_id)?.find(({ saved }) => saved.checkpoint_id === checkpoint_id);

  /** @throws AppError artifact_source_missing */
  get(ref: CheckpointRef): HeldCopy {
    const copy = this.find(ref);
    if (copy !== undefined) return copy;
    throw new AppError(
      "artifact_source_missing",
      `${this.#deps.nodes.self} has no such checkpoint`,
    );
  }

  /** @throws AppError artifact_source_missing, artifact_corrupt */
  open(ref: CheckpointRef): Promise<ChunkSource> {
    const { checkpoint_id: id, record_id } = ref;
    const known = this.#sources.get(id);
    if (known !== undefined) return known;
    const opening = new CopyFiles(this.#deps, record_id).open(this.get(ref));
    this.#sources.set(id, opening);
    // The next request checks again, because the file may have been repaired.
    opening.catch(() => this.#sources.delete(id));
    this.#deps.clock.after(REMEMBERED_MS, () => this.#sources.delete(id));
    return opening;
  }

  /** Fetches the checkpoint from the node that is saving it. */
  receive(
    saved: SavedCheckpoint,
    from: string,
    options: Omit<Transfer, "source">,
  ): Promise<unknown> {
    const source = toNodeSource(this.#deps, from, saved, options.signal);
    return this.exclusively(saved.record_id, () => this.store(saved, { source, ...options }));
  }

  listSaved = (): SavedCheckpoint[] => [...this.#held.values()].flat().map(({ saved }) => saved);

  /**
   * Fetches the checkpoint from a holder that is leaving, and takes its place in the owner record.
   * The lock keeps the copy from being collected before the record names this node.
   */
  replaceHolder(
    saved: SavedCheckpoint,
    from: string,
    options: Omit<Transfer, "source">,
  ): Promise<unknown> {
    const { owners, nodes } = this.#deps;
    const source = toNodeSource(this.#deps, from, saved, options.signal);
    return this.exclusively(saved.record_id, async () => {
      await this.store(saved, { source, ...options });
      await owners.update(saved.record_id, (now) => {
        if (now?.saved?.checkpoint_id !== saved.checkpoint_id) return undefined;
        // Two leaving holders may choose the same node.
        const others = withoutHolder(now.saved, from).holders;
        const holders = [...new Set([...others, nodes.self])].sort();
        return { ...now, saved: { ...now.saved, holders } };
      });
    });
  }

  /** Runs work while no transfer and no collection uses the subject's copies. */
  exclusively = <T>(recordId: string, work: () => Promise<T>): Promise<T> =>
    this.#lock.run(recordId, work);

  /** Call this within `exclusively`. Also fetches the image, which only the owner may have. */
  async store(saved: SavedCheckpoint, transfer: Transfer): Promise<HeldCopy> {
    transfer.signal.throwIfAborted();
    const { sandboxes } = this.#deps;
    const { record_id, checkpoint_id, subject } = saved;
    const earlier = this.#held.get(record_id) ?? [];
    const files = new CopyFiles(this.#deps, record_id);
    // An entry without checkpoints is collected, with whatever a failure leaves.
    this.#held.set(record_id, earlier);
    try {
      if (subject.sandbox) await sandboxes.handOver.protectCopy(record_id, subject.sandbox.info);
      await this.#fetchImage(saved, transfer);
      const copy = await files.fetch(saved, earlier, transfer);
      const others = earlier.filter((copy) => copy.saved.checkpoint_id !== checkpoint_id);
      await this.#write(record_id, [copy, ...others]);
      return copy;
    } catch (error) {
      await files.keepOnly(earlier).catch(() => undefined);
      throw error;
    }
  }

  /** @throws AppError artifact_not_found, fetch_failed */
  async #fetchImage(
    { checkpoint: { artifact_id } }: SavedCheckpoint,
    options: Omit<Transfer, "source">,
  ): Promise<void> {
    const { records } = this.#deps;
    if (artifact_id === undefined) return;
    const artifact = records.get("artifact", artifact_id);
    if (artifact !== undefined) return fetchRootfs(this.#deps, artifact, options);
    throw new AppError("artifact_not_found", `artifact ${artifact_id} not found`);
  }

  /** Call this within `exclusively`. */
  async keepOnly(recordId: string, kept: readonly HeldCopy[]): Promise<void> {
    await this.#write(recordId, kept);
    await new CopyFiles(this.#deps, recordId).keepOnly(kept);
    this.#deps.content.noteRelease();
    if (kept.length > 0) return;
    await this.#deps.sandboxes.handOver.releaseCopy(recordId);
    this.#held.delete(recordId);
  }

  /** @param replace makes the owner save a checkpoint again, of which this copy is damaged */
  *listLinks(replace: (ref: CheckpointRef) => Promise<void>): Generator<ScrubbedFile> {
    for (const [recordId, copies] of [...this.#held]) {
      const owner = `the checkpoint of ${parseOwnerRecordId(recordId)}`;
      for (const copy of copies) {
        const onLost = () => replace(copy.saved);
        for (const file of new CopyFiles(this.#deps, recordId).list(copy))
          yield { ...file, owner, onLost, isPrivate: !isSharedContent(file) };
      }
    }
  }

  /**
   * Also lists the records that name this node as a holder of a copy that it lacks, as after a
   * replaced disk.
   */
  *list(): Generator<string> {
    yield* this.#held.keys();
    for (const [id, { saved }] of this.#deps.inventory.saved.list()) {
      if (!this.#held.has(id) && saved.holders.includes(this.#deps.nodes.self)) yield id;
    }
  }

  isDue(record_id: string): boolean {
    const { inventory, nodes } = this.#deps;
    const record = inventory.saved.get(record_id);
    const copies = this.#held.get(record_id);
    const { holders = [], checkpoint_id = "" } = record?.saved ?? {};
    return (
      copies?.length === 0 ||
      (holders.includes(nodes.self) && this.find({ record_id, checkpoint_id }) === undefined) ||
      (copies ?? []).some(({ saved }) => !needsCheckpoint(record, saved.checkpoint_id, nodes.self))
    );
  }

  /**
   * Removes the copies that are no longer needed, and corrects a record that names a missing one.
   */
  run(record_id: string): Promise<void> {
    const { owners, nodes } = this.#deps;
    return this.exclusively(record_id, async () => {
      const record = await owners.update(record_id, (now) => {
        if (now?.saved?.holders.includes(nodes.self) !== true) return undefined;
        const isHere = this.find({ record_id, checkpoint_id: now.saved.checkpoint_id });
        return isHere ? undefined : { ...now, saved: withoutHolder(now.saved, nodes.self) };
      });
      const isNeeded = ({ saved }: HeldCopy) =>
        needsCheckpoint(record, saved.checkpoint_id, nodes.self);
      const copies = this.#held.get(record_id);
      if (copies !== undefined) await this.keepOnly(record_id, copies.filter(isNeeded));
    });
  }

  async #write(recordId: string, copies: readonly HeldCopy[]): Promise<void> {
    const table = this.#deps.catalog.table("setting");
    await (copies.length > 0
      ? table.put(PREFIX + recordId, copies)
      : table.delete(PREFIX + recordId));
    this.#remember(recordId, copies);
  }

  #remember(recordId: string, copies: readonly HeldCopy[]): void {
    this.#held.set(recordId, copies);
    const { info } = copies[0]?.saved.subject.sandbox ?? {};
    if (info !== undefined) this.#deps.sandboxes.handOver.noteCopy(recordId, info);
  }
}
