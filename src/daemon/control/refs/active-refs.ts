/**
 * Holds this node's ACTIVE refs, by sandbox and by snapshot. Those that another runtime reports
 * have no limit in number, and are packed into slots. Refs of the daemon's own sandboxes, and any
 * of an unusual form, stay objects and use their slots only for the links.
 */
import { CHECKPOINT_COPY, type RuntimeRef } from "../../../domain/index.ts";
import { Numbered, hashRange, type Shared } from "./numbered.ts";
import { FIELD, RefSlots, SANDBOX_BYTES, parseDigits } from "./ref-slots.ts";

/** Printable ASCII that JSON writes without an escape. */
const PLAIN = String.raw`[ !#-\[\]-~]`;
const TIME = String.raw`\d\d\d\d-\d\d-\d\dT\d\d:\d\d:\d\d\.\d\d\dZ`;
/**
 * Matches the JSON text of a ref that can be packed, and nothing that is not valid JSON. It has no
 * groups, because each would be copied for each of a million refs.
 */
const PACKABLE = new RegExp(
  String.raw`\{"id":[1-9]\d{0,14},"snapshot_id":"${PLAIN}*",` +
    `"sandbox_id":"${PLAIN}{1,${SANDBOX_BYTES}}",` +
    `"node_id":"${PLAIN}*","node_ip":"${PLAIN}*","binding_type":"${PLAIN}*",` +
    String.raw`"sandbox_gen":(?:0|[1-9]\d*),"status":"ACTIVE",` +
    `"attached_at":"${TIME}","last_seen_at":"${TIME}",` +
    String.raw`"last_error":"(?:[^"\\\0-\x1f]|\\["\\nrt])*","source":"runtime"\}$`,
  "y",
);
/** Lengths of the fixed parts of that text. */
const BEFORE = {
  id: '{"id":'.length,
  snapshot: ',"snapshot_id":"'.length,
  sandbox: '","sandbox_id":"'.length,
  common: '",'.length,
  attachedAt: ',"status":"ACTIVE","attached_at":"'.length,
  lastSeenAt: '2025-01-31T23:59:59.000Z","last_seen_at":"'.length,
  error: '2025-01-31T23:59:59.000Z","last_error":"'.length,
};
const NO_ERROR = ':"","source":"runtime"}';
const AFTER_ERROR = '","source":"runtime"}'.length;
const HIGHEST_PACKED_ID = 2 ** 31 - 1;
/** Buckets of the hash table of sandboxes: four refs each at a million. Unused ones take no RAM. */
const BUCKETS = 1 << 18;
const SANDBOXES_NAMED = 5;
/** With more refs of a snapshot, its first sandboxes are worth the memory to keep them. */
const MAX_SEARCHED = 200;

type Common = Pick<
  RuntimeRef,
  "node_id" | "node_ip" | "binding_type" | "sandbox_gen" | "last_error"
>;

const bucketIndex = (text: string, from = 0, to = text.length): number =>
  hashRange(text, from, to) & (BUCKETS - 1);

/** Adds an id to a sorted list of the first few, if it belongs there. */
function keepFirst(named: string[], id: string): void {
  const last = named[SANDBOXES_NAMED - 1];
  if ((last !== undefined && id >= last) || named.includes(id)) return;
  let at = Math.min(named.length, SANDBOXES_NAMED - 1);
  for (; at > 0 && (named[at - 1] ?? "") > id; at--) named[at] = named[at - 1] ?? "";
  named[at] = id;
}

const oldestFirst = (refs: RuntimeRef[]): RuntimeRef[] => refs.sort((a, b) => a.id - b.id);

/** A snapshot's first slot, and the result of `firstSandboxes` while that is known. */
interface SnapshotHead {
  first: number;
  named: string[] | undefined;
}

/** Packed refs on their way to another thread. */
export interface PackedRefs {
  readonly pages: ArrayBuffer[];
  readonly end: number;
  readonly buckets: Int32Array;
  readonly snapshots: readonly Shared<SnapshotHead>[];
  readonly common: readonly Shared<Common>[];
}

export class ActiveRefs {
  readonly #slots: RefSlots;
  readonly #buckets: Int32Array;
  readonly #objects = new Map<number, RuntimeRef>();
  /** The number of refs of held checkpoints, by snapshot. */
  readonly #copies = new Map<string, number>();
  readonly #snapshots = new Numbered<SnapshotHead>(() => ({
    first: 0,
    named: undefined,
  }));
  readonly #common = new Numbered((fields) => JSON.parse(`{"last_error":"",${fields}}`) as Common);

  constructor(from?: PackedRefs) {
    this.#slots = new RefSlots(from);
    this.#buckets = from?.buckets ?? new Int32Array(BUCKETS);
    this.#snapshots.adopt(from?.snapshots ?? []);
    this.#common.adopt(from?.common ?? []);
  }

  /** Returns the content. Nothing but `addPacked` may have changed it. */
  packed(): PackedRefs {
    const { pages, end } = this.#slots;
    const snapshots = [...this.#snapshots.byKey.values()];
    return {
      pages,
      end,
      buckets: this.#buckets,
      snapshots,
      common: [...this.#common.byKey.values()],
    };
  }

  /**
   * Adds a ref that is not held yet from its JSON text, which is faster than parsing it.
   * @param start position of the JSON in `text`
   * @returns its id, or 0 if it can't be packed and was not added
   */
  addPacked(text: string, start = 0): number {
    PACKABLE.lastIndex = start;
    if (!PACKABLE.test(text)) return 0;
    const idEnd = text.indexOf(",", start);
    const id = parseDigits(text, start + BEFORE.id, idEnd);
    if (id > HIGHEST_PACKED_ID) return 0;
    const snapshotAt = idEnd + BEFORE.snapshot;
    const snapshotEnd = text.indexOf('"', snapshotAt);
    const sandboxAt = snapshotEnd + BEFORE.sandbox;
    const sandboxEnd = text.indexOf('"', sandboxAt);
    const snapshot = this.#snapshots.usePart(text, snapshotAt, snapshotEnd);
    const slot = this.#link(snapshot, bucketIndex(text, sandboxAt, sandboxEnd));
    this.#slots.set(slot, FIELD.id, id);
    this.#slots.setSandbox(slot, text, sandboxAt, sandboxEnd);
    this.#packRest(slot, text, sandboxEnd + BEFORE.common);
    this.#name(snapshot.value, slot);
    return id;
  }

  /** Stores the fields that follow the sandbox's id. */
  #packRest(slot: number, text: string, start: number): void {
    const errorEnd = text.length - AFTER_ERROR;
    // Without an error, everything from the status on has a fixed length.
    const plainEnd = errorEnd - BEFORE.error - BEFORE.lastSeenAt - BEFORE.attachedAt;
    const end = text.endsWith(NO_ERROR) ? plainEnd : text.indexOf(',"status":"', start);
    const attachedAt = end + BEFORE.attachedAt;
    const lastSeenAt = attachedAt + BEFORE.lastSeenAt;
    const error = text.slice(lastSeenAt + BEFORE.error, errorEnd);
    const fields = text.slice(start, end);
    const common = this.#common.use(error === "" ? fields : `${fields},"last_error":"${error}"`);
    this.#slots.set(slot, FIELD.common, common.number);
    this.#slots.setTime(slot, FIELD.attachedAt, text, attachedAt);
    this.#slots.setTime(slot, FIELD.lastSeenAt, text, lastSeenAt);
  }

  /** Adds or replaces a ref. A replaced one keeps its slot, which is the first free one. */
  set(ref: RuntimeRef): void {
    this.delete(ref);
    if (ref.source === "runtime" && this.addPacked(JSON.stringify(ref)) !== 0) return;
    const snapshot = this.#snapshots.use(ref.snapshot_id);
    const slot = this.#link(snapshot, bucketIndex(ref.sandbox_id));
    this.#objects.set(slot, ref);
    this.#countCopy(ref, 1);
    this.#name(snapshot.value, slot);
  }

  /** Returns the held state of a ref. Its id and its sandbox never change. */
  get(ref: RuntimeRef): RuntimeRef | undefined {
    const slot = this.#bucket(ref.sandbox_id).find((slot) => this.#idAt(slot) === ref.id);
    return slot === undefined ? undefined : this.#refAt(slot);
  }

  delete({ id, sandbox_id }: RuntimeRef): void {
    const slots = this.#slots;
    const bucket = this.#bucket(sandbox_id);
    const at = bucket.findIndex((slot) => this.#idAt(slot) === id);
    if (at < 0) return;
    const [before, slot = 0, after = 0] = [bucket[at - 1], bucket[at], bucket[at + 1]];
    if (before === undefined) this.#buckets[bucketIndex(sandbox_id)] = after;
    else slots.set(before, FIELD.nextInBucket, after);

    const { number, value: snapshot } = this.#snapshots.at(slots.get(slot, FIELD.snapshot));
    const previous = slots.get(slot, FIELD.previousOfSnapshot);
    const next = slots.get(slot, FIELD.nextOfSnapshot);
    if (previous === 0) snapshot.first = next;
    else slots.set(previous, FIELD.nextOfSnapshot, next);
    if (next !== 0) slots.set(next, FIELD.previousOfSnapshot, previous);
    if (snapshot.named?.includes(sandbox_id) === true) snapshot.named = undefined;
    this.#snapshots.release(number);

    this.#countCopy(this.#objects.get(slot), -1);
    if (!this.#objects.delete(slot)) this.#common.release(slots.get(slot, FIELD.common));
    slots.free(slot);
  }

  /** Oldest first. */
  ofSandbox(sandboxId: string): RuntimeRef[] {
    const own = this.#bucket(sandboxId).filter((slot) => this.#sandboxAt(slot) === sandboxId);
    return oldestFirst(own.map((slot) => this.#refAt(slot)));
  }

  /** Oldest first. */
  ofSnapshot(snapshotId: string): RuntimeRef[] {
    const first = this.#snapshots.byKey.get(snapshotId)?.value.first ?? 0;
    return oldestFirst(this.#chain(first, FIELD.nextOfSnapshot).map((slot) => this.#refAt(slot)));
  }

  /** Oldest first. */
  all(): RuntimeRef[] {
    return oldestFirst([...this.snapshots()].flatMap((id) => this.ofSnapshot(id)));
  }

  /**
   * Lists the refs of a source, each in its state at that moment. The caller may wait in between:
   * it gets every ref that is held all the time.
   */
  *ofSource(source: RuntimeRef["source"]): Iterable<RuntimeRef> {
    if (source === "driver") {
      for (const slot of [...this.#objects.keys()]) {
        const ref = this.#objects.get(slot);
        if (ref?.source === source) yield ref;
      }
      return;
    }
    for (let slot = 1; slot < this.#slots.end; slot++) {
      const isPacked = this.#slots.get(slot, FIELD.common) !== 0;
      if (isPacked || this.#objects.get(slot)?.source === source) yield this.#refAt(slot);
    }
  }

  count(snapshotId: string): number {
    return this.#snapshots.byKey.get(snapshotId)?.count ?? 0;
  }

  countCopies(snapshotId: string): number {
    return this.#copies.get(snapshotId) ?? 0;
  }

  /** Ids of the snapshots that have a ref. */
  snapshots(): Iterable<string> {
    return this.#snapshots.byKey.keys();
  }

  /** Returns the first five of a snapshot's sandboxes, in the order of their ids. */
  firstSandboxes(snapshotId: string): string[] {
    const snapshot = this.#snapshots.byKey.get(snapshotId)?.value;
    if (snapshot === undefined) return [];
    if (snapshot.named !== undefined) return [...snapshot.named];
    const named: string[] = [];
    const slots = this.#chain(snapshot.first, FIELD.nextOfSnapshot);
    for (const slot of slots) keepFirst(named, this.#sandboxAt(slot));
    if (slots.length > MAX_SEARCHED) snapshot.named = [...named];
    return named;
  }

  #countCopy(ref: RuntimeRef | undefined, change: 1 | -1): void {
    if (ref?.source !== "driver" || ref.binding_type !== CHECKPOINT_COPY) return;
    const count = this.countCopies(ref.snapshot_id) + change;
    if (count === 0) this.#copies.delete(ref.snapshot_id);
    else this.#copies.set(ref.snapshot_id, count);
  }

  /** Allocates a slot at the head of its bucket and of its snapshot's list. */
  #link({ number, value: snapshot }: Shared<SnapshotHead>, bucket: number): number {
    const slots = this.#slots;
    const slot = slots.allocate();
    slots.set(slot, FIELD.nextInBucket, this.#buckets[bucket] ?? 0);
    this.#buckets[bucket] = slot;
    slots.set(slot, FIELD.snapshot, number);
    slots.set(slot, FIELD.previousOfSnapshot, 0);
    slots.set(slot, FIELD.nextOfSnapshot, snapshot.first);
    if (snapshot.first !== 0) slots.set(snapshot.first, FIELD.previousOfSnapshot, slot);
    snapshot.first = slot;
    return slot;
  }

  /** Keeps the result of `firstSandboxes` right for a new slot. */
  #name({ named }: SnapshotHead, slot: number): void {
    if (named !== undefined) keepFirst(named, this.#sandboxAt(slot));
  }

  #bucket(sandboxId: string): number[] {
    return this.#chain(this.#buckets[bucketIndex(sandboxId)] ?? 0, FIELD.nextInBucket);
  }

  #chain(first: number, link: number): number[] {
    const chain: number[] = [];
    for (let slot = first; slot !== 0; slot = this.#slots.get(slot, link)) chain.push(slot);
    return chain;
  }

  #idAt(slot: number): number {
    return this.#objects.get(slot)?.id ?? this.#slots.get(slot, FIELD.id);
  }

  #sandboxAt(slot: number): string {
    return this.#objects.get(slot)?.sandbox_id ?? this.#slots.sandbox(slot);
  }

  #refAt(slot: number): RuntimeRef {
    const object = this.#objects.get(slot);
    if (object !== undefined) return object;
    const slots = this.#slots;
    const common = this.#common.at(slots.get(slot, FIELD.common)).value;
    return {
      id: slots.get(slot, FIELD.id),
      snapshot_id: this.#snapshots.at(slots.get(slot, FIELD.snapshot)).key,
      sandbox_id: slots.sandbox(slot),
      node_id: common.node_id,
      node_ip: common.node_ip,
      binding_type: common.binding_type,
      sandbox_gen: common.sandbox_gen,
      status: "ACTIVE",
      attached_at: slots.time(slot, FIELD.attachedAt),
      last_seen_at: slots.time(slot, FIELD.lastSeenAt),
      last_error: common.last_error,
      source: "runtime",
    };
  }
}
