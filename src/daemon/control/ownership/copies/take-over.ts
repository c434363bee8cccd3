/**
 * Makes this node the owner of a subject whose checkpoint it has or can fetch. This is a move
 * without a source: it has the same row, and is settled after a crash in the same way.
 */
import {
  AppError,
  assertStartsGuests,
  commitTakeover,
  isAppError,
  timestampNow,
  unsupportedError,
  hasProcess,
  waitsForMemory,
  originSnapshotId,
  toSandboxModel,
  transition,
  withoutFields,
  type MoveTicket,
  type OwnerRecord,
} from "../../../../domain/index.ts";
import type { Transfer } from "../../transfer/transfer-rpc.ts";
import { Arrival } from "../moves/arrival.ts";
import { writeRow } from "../moves/move-rows.ts";
import type { MoveSubject } from "../moves/move-rpc.ts";
import { afterMove } from "../moves/move-subject.ts";
import { CopyFiles, type HeldCopy } from "./copy-files.ts";
import type { TakeoverOrder } from "./copy-rpc.ts";
import type { CopyDeps } from "./deps.ts";
import type { HeldCopies } from "./held-copies.ts";
import type { SavedCheckpoint } from "./holder.ts";
import { withAnyHolder } from "./holders.ts";

const overtakenError = (): AppError =>
  new AppError(
    "sandbox_unavailable",
    "its owner has changed it, or another node has taken it over",
  );

/** @throws AppError no_capacity, no_quorum, sandbox_unavailable, and why the copy cannot be used */
export function takeOverHere(
  deps: CopyDeps,
  held: HeldCopies,
  order: TakeoverOrder,
  options: Omit<Transfer, "source">,
): Promise<void> {
  const { owners, nodes, random } = deps;
  const { record_id, checkpoint_id } = order;
  return held.exclusively(record_id, async () => {
    const record = await owners.read(record_id);
    if (record?.node_id === nodes.self) return;
    if (record?.saved?.checkpoint_id !== checkpoint_id) throw overtakenError();
    // With this node's own copy, this only verifies the files.
    const copy = await withAnyHolder(deps, order, record.saved.holders, ({ saved, source }) =>
      held.store(saved, { source, ...options }),
    );
    if (order.needs !== "storage" && copy.saved.checkpoint.versions !== undefined)
      await assertStartsGuests(deps.driver, options.signal);
    if (order.needs === "memory") await assertRoom(deps, copy.saved);
    const { epoch, node_id: from } = record;
    await arrive(
      deps,
      { move_id: random.uuid(), record_id, epoch, from, to: nodes.self },
      record,
      copy,
      order,
    );
    // The files are the subject's own now, and will change.
    await held.keepOnly(record_id, []).catch(() => undefined);
  });
}

/** @throws AppError no_capacity */
async function assertRoom(
  { memory, nodes }: CopyDeps,
  { subject }: SavedCheckpoint,
): Promise<void> {
  if (subject.sandbox === undefined) return;
  try {
    (await memory.reserve(originSnapshotId(subject.sandbox.info))).release();
  } catch (error) {
    if (!isAppError(error, "no_capacity")) throw error;
    throw new AppError("no_capacity", `node ${nodes.self} has no memory for it`);
  }
}

/**
 * Describes the subject as its last owner would have handed it over. A guest that ran is paused.
 */
function toSubject(
  { clock }: CopyDeps,
  { subject, epoch, taken_at }: SavedCheckpoint,
  move: MoveTicket,
  record: OwnerRecord,
): MoveSubject {
  let moved = subject;
  // The subject may have moved after the checkpoint was taken.
  for (let at = epoch; at < move.epoch; at++) moved = afterMove(moved, { ...move, epoch: at });
  if (moved.sandbox === undefined) return moved;
  const { info } = moved.sandbox;
  const at = timestampNow(clock);
  const recovered = {
    at,
    checkpoint_at: taken_at,
    may_lack_work: record.saved?.is_current !== true,
  };
  // Only its user may decide that a sandbox repeats work.
  const resting =
    hasProcess(info) || (waitsForMemory(info) && recovered.may_lack_work)
      ? transition(toSandboxModel(info), { type: "pause" }, clock.now()).info
      : info;
  // A sandbox that has run since its checkpoint may have got a later deadline.
  const kept = recovered.may_lack_work ? withoutFields(resting, "shutdown_pause") : resting;
  return { ...moved, sandbox: { ...moved.sandbox, info: { ...kept, recovered } } };
}

async function arrive(
  deps: CopyDeps,
  move: MoveTicket,
  record: OwnerRecord,
  copy: HeldCopy,
  { checkpoint_id, is_forced }: TakeoverOrder,
): Promise<void> {
  const { catalog, owners, background } = deps;
  const row = { move, subject: toSubject(deps, copy.saved, move, record) };
  const arrival = new Arrival(deps.moveDeps, row);
  try {
    arrival.closeGate();
    await writeRow(catalog, row);
    await install(deps, copy);
    arrival.mayBeCommitted = true;
    const commit = (now: OwnerRecord | undefined) =>
      commitTakeover(now, move, checkpoint_id, is_forced);
    const after = await owners.update(move.record_id, commit);
    if (after?.committed !== move.move_id) throw overtakenError();
  } catch (error) {
    const settled = arrival.settle();
    background(settled);
    // Without a quorum the caller does not wait for the decision.
    if (!arrival.mayBeCommitted) await settled;
    throw error;
  }
  await arrival.adopt();
}

/** Links the copy's files into their places. Nothing changes them before the commit. */
async function install(deps: CopyDeps, copy: HeldCopy): Promise<void> {
  const { volumes, driver, sandboxes } = deps;
  const { record_id, subject } = copy.saved;
  const located = new CopyFiles(deps, record_id).locate(copy);
  await volumes.importImages(subject.volumes, located.images);
  if (subject.sandbox === undefined) return;
  if (driver.moves === undefined) throw unsupportedError(driver.name, "move");
  const { info } = subject.sandbox;
  await sandboxes.handOver.protectTemplate(info);
  await driver.moves.import(info.sandbox_id, located.files);
  await driver.moves.flush(info.sandbox_id);
}
