/** The owner's side: gives checkpoints to their holders, and names them in the owner record. */
import {
  AppError,
  KeyedLock,
  beginChange,
  beginSave,
  commitSave,
  dropSaved,
  errorText,
  isNodeHolder,
  timestampNow,
  type OwnerClaim,
  type SavedMark,
} from "../../../../domain/index.ts";
import { Offer } from "../../transfer/offer.ts";
import type { MoveSubject } from "../moves/move-rpc.ts";
import { identify, type Identity } from "../moves/move-subject.ts";
import { offerCheckpoint, type Captured } from "../moves/offer-checkpoint.ts";
import type { CopyDeps } from "./deps.ts";
import { digestRows, toMark, type CheckpointHolder, type SavedCheckpoint } from "./holder.ts";
import { orderHolders, toNodeHolder } from "./holders.ts";
import type { ChunkSource } from "../../transfer/transfer-rpc.ts";
import { imageNames } from "../../volumes/volume-record.ts";

/** The number of further nodes that a save tries when wanted holders fail. */
const MAX_SPARES = 3;

export interface SaveOrder extends Omit<Captured, "signal"> {
  /** How many other nodes should have the checkpoint. */
  readonly copies: number;
  /** Nothing will change the subject without a call of `beforeChange`. */
  readonly isCurrent: boolean;

  /** The space that the files take, which is less than their size if they have holes. */
  readonly diskBytes?: number | undefined;
  /** When the state was captured. Default: now. */
  readonly takenAt?: string;
  readonly signal?: AbortSignal;
}

export class Copies {
  readonly #deps: CopyDeps;
  readonly #lock = new KeyedLock();
  /** The latest save of each subject, by record id. */
  readonly #saves = new Map<string, AbortController>();
  /** By checkpoint id. */
  readonly #sources = new Map<string, ChunkSource>();

  constructor(deps: CopyDeps) {
    this.#deps = deps;
  }

  find = (recordId: string): SavedMark | undefined =>
    this.#deps.inventory.saved.get(recordId)?.saved;

  /** Returns the files of a checkpoint that is being saved. */
  findSource = (checkpointId: string): ChunkSource | undefined => this.#sources.get(checkpointId);

  /** Reports whether the latest checkpoint has the subject's rows as they are now. */
  hasRows(subject: MoveSubject): boolean {
    return this.find(identify(subject).record_id)?.rows === digestRows(subject);
  }

  /** Reports whether the checkpoint lacks lasting holders that a new save would give it. */
  needsRepair(subject: MoveSubject, copies: number): boolean {
    const { nodes, outages, externalHolders } = this.#deps;
    const { record_id, epoch } = identify(subject);
    const { holders = [], epoch: savedEpoch } = this.find(record_id) ?? {};
    if (savedEpoch !== epoch) return true;
    if (externalHolders().some((holder) => holder.isUp() && !holders.includes(holder.id)))
      return true;
    const lasting = holders.filter(
      (id) => nodes.get(id)?.drained === false && id !== nodes.self && !outages.isLasting(id),
    );
    if (lasting.length >= copies) return false;
    return orderHolders(this.#deps, subject).nodeIds.some((id) => !lasting.includes(id));
  }

  /**
   * Resolves when a holder has flushed the checkpoint and the owner record names it. Call this
   * while nothing changes the subject. From the call on, `beforeChange` and a later save abort it.
   * @throws AppError not_durable, no_quorum, fenced; the earlier checkpoint stays then
   */
  save(order: SaveOrder): Promise<SavedMark> {
    const identity = identify(order.subject);
    const { record_id } = identity;
    this.#abortSave(identity);
    const abort = new AbortController();
    this.#saves.set(record_id, abort);
    const signals = [abort.signal, this.#deps.closing, order.signal ?? []].flat();
    const signal = AbortSignal.any(signals);
    const taken = { takenAt: timestampNow(this.#deps.clock), ...order, signal };
    return this.#lock
      .run(record_id, () => this.#save(identity, taken), { signal })
      .finally(() => {
        if (this.#saves.get(record_id) === abort) this.#saves.delete(record_id);
      });
  }

  /**
   * Call this before the subject runs or changes. Afterwards no node takes it over unless an
   * operator says so.
   * @throws AppError fenced, no_quorum: the subject must stay as it is
   */
  async beforeChange(identity: Identity): Promise<void> {
    this.#abortSave(identity);
    const owner = this.#toClaim(identity);
    // The record is written even if it is unchanged, to overrule an earlier save that found no
    // quorum and might still take effect.
    await this.#deps.owners.update(identity.record_id, (now) => beginChange(now, owner), true);
  }

  /** Removes the checkpoints. Call this before a deletion. @throws AppError fenced, no_quorum */
  async drop(identity: Identity, { isDeletion = true } = {}): Promise<void> {
    const { owners, client, outages } = this.#deps;
    const { record_id } = identity;
    this.#abortSave(identity);
    const holders = (this.find(record_id)?.holders ?? []).filter(isNodeHolder);
    await owners.update(
      record_id,
      (now) => dropSaved(now, this.#toClaim(identity), isDeletion),
      true,
    );
    // The holders release their refs now, so that the caller can delete the template next.
    const collect = (id: string) => client.call(id, "collect", { record_id });
    await Promise.allSettled(holders.filter(outages.isUp).map(collect));
  }

  #toClaim = ({ epoch, label }: Identity): OwnerClaim => ({
    node_id: this.#deps.nodes.self,
    epoch,
    label,
  });

  #abortSave({ record_id, label }: Identity): void {
    this.#saves.get(record_id)?.abort(changedError(label));
  }

  async #save(
    identity: Identity,
    order: SaveOrder & { readonly takenAt: string; readonly signal: AbortSignal },
  ): Promise<SavedMark> {
    const { owners, random, volumes } = this.#deps;
    const { record_id, epoch, label } = identity;
    const { subject, signal } = order;
    const checkpoint_id = random.uuid();
    await owners.update(record_id, (now) => beginSave(now, this.#toClaim(identity), checkpoint_id));
    // A damaged image must not replace its intact copies.
    for (const image of subject.volumes.flatMap(imageNames)) await volumes.assertIntact(image);
    const { checkpoint, offer: source, release } = await offerCheckpoint(this.#deps, order);
    const saved = { record_id, checkpoint_id, epoch, taken_at: order.takenAt, subject, checkpoint };
    this.#sources.set(checkpoint_id, source);
    const holders = await this.#distribute(saved, source, order.copies, signal).finally(() => {
      this.#sources.delete(checkpoint_id);
      return release();
    });
    const mark = toMark(saved, holders, order.isCurrent);
    if (mark.size_bytes !== undefined)
      mark.size_bytes = Math.min(mark.size_bytes, order.diskBytes ?? Infinity);
    const record = await owners.update(record_id, (now) => commitSave(now, mark));
    if (record?.saved?.checkpoint_id !== checkpoint_id) throw changedError(label);
    return mark;
  }

  /** @returns the ids of the holders that have it @throws AppError not_durable if there is none */
  async #distribute(
    saved: SavedCheckpoint,
    source: Offer,
    copies: number,
    signal: AbortSignal,
  ): Promise<string[]> {
    const { externalHolders, log } = this.#deps;
    const { nodeIds, obstacles } = orderHolders(
      this.#deps,
      saved.subject,
      saved.checkpoint.versions,
    );
    const waiting = nodeIds.slice(0, copies + MAX_SPARES);
    const holders: string[] = [];
    const failures: string[] = [];
    const store = async (holder: CheckpointHolder): Promise<boolean> => {
      try {
        signal.throwIfAborted();
        if (!holder.isUp()) throw new Error("it does not respond");
        await holder.store(saved, source, signal);
        holders.push(holder.id);
        return true;
      } catch (error) {
        source.noteFailure(error);
        failures.push(`${holder.id}: ${errorText(error)}`);
        return false;
      }
    };
    const storeOnNode = async (): Promise<void> => {
      for (let id; (id = waiting.shift()) !== undefined;) {
        if (await store(toNodeHolder(this.#deps, id))) return;
      }
    };
    await Promise.all([
      ...Array.from({ length: copies }, storeOnNode),
      ...externalHolders().map(store),
    ]);
    signal.throwIfAborted();
    const { label } = identify(saved.subject);
    if (holders.length === 0) {
      const why = [...failures, ...obstacles].slice(0, 5).join("; ") || "there is no other node";
      throw new AppError("not_durable", `${label} could not be copied to another node: ${why}`);
    }
    if (failures.length > 0) log.warn("a holder took no copy", { subject: label, failures });
    return holders.sort();
  }
}

const changedError = (label: string): AppError =>
  new AppError("not_durable", `${label} has changed while it was copied`);
