/**
 * The source's side of a move. It sends checkpoints while the guest runs, then pauses the guest and
 * sends the rest. From that final round on it neither resumes nor removes anything until the owner
 * record has decided the move.
 */
import {
  AppError,
  errorText,
  isAppError,
  noTargetError,
  sandboxKeys,
  toErrorCode,
  hasProcess,
  volumeKey,
  type Checkpoint,
  type MoveReport,
  type MoveTicket,
  type SandboxExport,
  originSnapshotId,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import { Offer } from "../../transfer/offer.ts";
import { imageNames } from "../../volumes/volume-record.ts";
import { filterNodes, orderNodes, type MoveOrder } from "./choose-target.ts";
import { Departure } from "./departure.ts";
import type { SideDeps, MovesDeps } from "./deps.ts";
import { writeRow } from "./move-rows.ts";
import type { MoveSubject, Round, RoundProgress } from "./move-rpc.ts";
import { afterMove, identify } from "./move-subject.ts";
import { pollUntilDone } from "../../transfer/transfer-rpc.ts";
import { offerCheckpoint, type OfferedCheckpoint } from "./offer-checkpoint.ts";

/**
 * The most rounds while the guest runs. A further round follows only if the last round took long.
 */
const MAX_PREVIEWS = 3;
const SMALL_ROUND_BYTES = 8 * 1024 ** 2;
/** Nodes that are tried for one request. */
const MAX_TARGETS = 5;
/** A target that makes no progress is given up: soon if the guest is waiting for it. */
const STALLED_MS = { preview: 300_000, final: 30_000 } as const;

export interface MoveResult extends MoveReport {
  /** The subject as it is on the target. */
  readonly subject: MoveSubject;
  readonly nodeId: string;
}

/**
 * Explains why a sandbox cannot move after its template was deleted in its node's absence.
 * @throws AppError wrong_status, no_quorum
 */
async function assertHasTemplate(
  { records }: Pick<MovesDeps, "records">,
  info: SandboxInfo,
): Promise<void> {
  const id = originSnapshotId(info);
  // A node that has just rejoined may not have received the record yet.
  if ((records.get("template", id) ?? (await records.read("template", id))) !== undefined) return;
  // Not a hint, because a drain reports only the message.
  const advice = `copy the files that you need with \`templatecenter cp\`, then run \`templatecenter sandbox delete ${info.sandbox_id}\``;
  throw new AppError(
    "wrong_status",
    `cannot move sandbox ${info.sandbox_id}, because its template ${id} was deleted while its node was absent: ${advice}`,
  );
}

export class OutgoingMove {
  /** Bytes of all responses with chunks so far. */
  sentBytes = 0;
  /** The attempt with the current target. */
  move: MoveTicket | undefined;
  readonly #deps: SideDeps;
  readonly #read: () => MoveSubject;
  readonly #first: MoveSubject;
  readonly #began: number;
  #round = 0;
  #exported: SandboxExport | undefined;
  #offered: OfferedCheckpoint | undefined;

  /** @param read describes the subject as it is now, or throws if it cannot move */
  constructor(deps: SideDeps, read: () => MoveSubject) {
    this.#deps = deps;
    this.#read = read;
    this.#first = read();
    this.#began = deps.clock.monotonic();
  }

  /** @param key a sandbox's id, or the path of a volume's image */
  hasDisk(key: string): boolean {
    const { sandbox, volumes } = this.#first;
    return (
      sandbox?.info.sandbox_id === key ||
      volumes.some((volume) => this.#deps.volumes.imagePath(volumeKey(volume)) === key)
    );
  }

  /** Serves the files of the latest round. */
  get offer(): Offer {
    return this.#offered?.offer ?? new Offer(this.#deps);
  }

  async #release(): Promise<void> {
    const held = [this.#offered, this.#exported];
    this.#offered = this.#exported = undefined;
    for (const transfer of held) await transfer?.release();
  }

  async run(order: MoveOrder): Promise<MoveResult> {
    const { client } = this.#deps;
    const { label } = identify(this.#first);
    // This check comes first, so that no checkpoint interrupts the guest if no node fits.
    const known = filterNodes(this.#deps, this.#first, order);
    if (known.fitting.length === 0) throw noTargetError(label, known.obstacles);
    if (this.#first.sandbox) await assertHasTemplate(this.#deps, this.#first.sandbox.info);
    try {
      const move = await this.#findTarget(order).catch((error: unknown) => this.#explain(error));
      return await this.#switch(move);
    } catch (error) {
      const { to, move_id } = this.move ?? {};
      // The target also gives up by itself when it hears nothing.
      if (to && move_id) client.call(to, "cancel", { move_id }).catch(() => undefined);
      throw error;
    } finally {
      await this.#release();
    }
  }

  /** Previews are read without a lock, so another request may have taken their files away. */
  #explain(error: unknown): Promise<never> {
    return this.#locked(async (subject) => {
      const isResumed = !this.#isRunning(this.#first) && this.#isRunning(subject);
      throw isResumed ? resumedError(identify(subject).label) : error;
    });
  }

  /** Sends the previews to the first node that takes them. */
  async #findTarget(order: MoveOrder): Promise<MoveTicket> {
    const { owners, nodes, random, client, closing } = this.#deps;
    const { label, record_id, epoch } = identify(this.#first);
    let preview = await this.#preview();
    const judged = filterNodes(this.#deps, this.#first, order, preview.checkpoint.versions);
    const obstacles = [...judged.obstacles];
    const nodeIds = await orderNodes(this.#deps, this.#first, judged.fitting);
    nodeIds.sort((a, b) => Number(b === order.groupNode) - Number(a === order.groupNode));
    for (const to of nodeIds.slice(0, MAX_TARGETS)) {
      const move = { move_id: random.uuid(), record_id, epoch, from: nodes.self, to };
      await owners.open(move);
      this.move = move;
      for (let count = 1; ; count++) {
        const before = this.sentBytes;
        try {
          await this.#send(move, preview, false);
        } catch (error) {
          closing.throwIfAborted();
          client.call(to, "cancel", { move_id: move.move_id }).catch(() => undefined);
          // A guest that has resumed meanwhile changes the offered files, so no node can fetch
          // them.
          if (!this.#isRunning(preview.subject) && this.#isRunning(this.#read())) {
            throw resumedError(label);
          }
          obstacles.unshift(toObstacle(to, error));
          break;
        }
        const isSmall = this.sentBytes - before < SMALL_ROUND_BYTES;
        if (isSmall || count === MAX_PREVIEWS || !this.#isRunning(preview.subject)) return move;
        preview = await this.#preview();
      }
    }
    throw noTargetError(label, obstacles);
  }

  #isRunning = ({ sandbox }: MoveSubject): boolean =>
    sandbox !== undefined && hasProcess(sandbox.info);

  /** Runs work while nothing else changes the subject. */
  #locked<T>(work: (subject: MoveSubject) => Promise<T>): Promise<T> {
    const checked = async (): Promise<T> => {
      const subject = this.#read();
      const describe = (subject: MoveSubject) =>
        [identify(subject).record_id, ...subject.volumes.flatMap(imageNames)].join();
      if (describe(subject) === describe(this.#first)) return work(subject);
      throw new AppError("move_failed", `${identify(subject).label} has changed during its move`);
    };
    const id = this.#first.sandbox?.info.sandbox_id;
    return id === undefined ? checked() : this.#deps.sandboxes.handOver.lock(id, checked);
  }

  async #preview(): Promise<Offered> {
    const { driver, closing: signal } = this.#deps;
    const { subject, memory_bytes } = await this.#locked(async (subject) => {
      const id = subject.sandbox?.info.sandbox_id ?? "";
      const isRunning = this.#isRunning(subject);
      const use = isRunning ? await driver.measure?.(id).catch(() => undefined) : undefined;
      await this.#export(subject, isRunning);
      return { subject, memory_bytes: Math.round(use?.ownMemoryBytes ?? 0) };
    });
    signal.throwIfAborted();
    return { subject, memory_bytes, checkpoint: await this.#describe(subject) };
  }

  async #export({ sandbox }: MoveSubject, isRunning: boolean): Promise<void> {
    const { driver, closing: signal } = this.#deps;
    await this.#release();
    if (sandbox === undefined) return;
    const { sandbox_id: id } = sandbox.info;
    const { moves } = driver;
    const options = { signal };
    this.#exported = await (isRunning ? moves?.preview(id, options) : moves?.export(id, options));
  }

  async #describe(subject: MoveSubject): Promise<Checkpoint> {
    const captured = { subject, exported: this.#exported, signal: this.#deps.closing };
    this.#offered = await offerCheckpoint(this.#deps, captured);
    return this.#offered.checkpoint;
  }

  /** Resolves when the target has the checkpoint, and after the final round also the subject. */
  async #send(move: MoveTicket, offered: Offered, is_final: boolean): Promise<RoundProgress> {
    const { client, clock, closing: signal } = this.#deps;
    const round = { ...offered, move, round: this.#round++, is_final };
    const maxMs = is_final ? STALLED_MS.final : STALLED_MS.preview;
    const stalled = (text: string) => new AppError("move_failed", `${move.to} has made ${text}`);
    const poll = () => client.call(move.to, "round", round, { signal });
    return pollUntilDone(clock, poll, maxMs, stalled).catch((error: unknown) => {
      this.offer.noteFailure(error);
      throw error;
    });
  }

  async #switch(move: MoveTicket): Promise<MoveResult> {
    const { sandboxes, catalog, closing } = this.#deps;
    const { sandbox } = this.#first;
    // The preview is removed now, so that the suspended guest does not wait for that.
    await this.#release();
    // Requests are not held back while an earlier operation, such as a checkpoint, has the lock.
    await this.#locked(() => Promise.resolve());
    const gate = sandboxes.gate.close(sandbox === undefined ? [] : sandboxKeys(sandbox.info));
    // The caller does not wait for a quorum, but the lock is held until there is one.
    return new Promise((resolve, reject) => {
      const work = async (subject: MoveSubject): Promise<void> => {
        const departure = new Departure(this.#deps, { move, subject }, gate);
        const outcome = await writeRow(catalog, { move, subject })
          .then(() => this.#finalRound(move, subject, departure))
          .catch((error: unknown) => ({ error }));
        if (!("error" in outcome)) {
          await departure.finish(true);
          return resolve(outcome);
        }
        closing.throwIfAborted();
        const isMoved = await departure.settle(() => reject(undecidedError(move, subject)));
        // Only the target's response was lost.
        if (isMoved) return resolve(this.#report(move, afterMove(subject, move), departure));
        const what = `${identify(subject).label} stays on ${move.from}: ${errorText(outcome.error)}`;
        reject(new AppError("move_failed", what));
      };
      const switching = gate
        .drain()
        .then(() => this.#locked(work))
        .finally(() => gate.open());
      this.#deps.background(switching.catch(reject));
    });
  }

  async #finalRound(move: MoveTicket, subject: MoveSubject, departure: Departure) {
    const { sandboxes, clock, closing } = this.#deps;
    const { sandbox } = subject;
    departure.sentBefore = this.sentBytes;
    // The volumes move under the sandbox's record, so no node may take them over under their own
    // records.
    for (const volume of sandbox === undefined ? [] : subject.volumes) {
      await this.#deps.volumes.copies.of(volume)?.beforeChange(volume);
    }
    if (sandbox !== undefined && hasProcess(sandbox.info)) {
      departure.suspendedAt = clock.monotonic();
      await sandboxes.handOver.suspend(sandbox.info.sandbox_id, closing);
    }
    await this.#export(subject, false);
    const offered = { subject, checkpoint: await this.#describe(subject), memory_bytes: 0 };
    departure.mayBeCommitted = true;
    const { sandbox: info, running_ms } = await this.#send(move, offered, true);
    const { files, volumes } = offered.checkpoint;
    // Keeping the files only shortens a move back, so requests for the sandbox do not wait for it.
    this.#deps.collector.keep(move, [...files, ...volumes]).catch(() => undefined);
    const moved = afterMove(subject, move);
    const arrived = sandbox && info ? { ...moved, sandbox: { ...sandbox, info } } : moved;
    return this.#report(move, arrived, departure, running_ms);
  }

  #report(move: MoveTicket, subject: MoveSubject, departure: Departure, runningMs = 0): MoveResult {
    const now = this.#deps.clock.monotonic();
    const { suspendedAt, sentBefore } = departure;
    return {
      subject,
      nodeId: move.to,
      from_node_id: move.from,
      sent_bytes: this.sentBytes,
      final_bytes: this.sentBytes - sentBefore,
      stopped_ms: suspendedAt === undefined ? 0 : Math.round(now - suspendedAt - runningMs),
      total_ms: Math.round(now - this.#began),
    };
  }
}

type Offered = Pick<Round, "subject" | "checkpoint" | "memory_bytes">;

function toObstacle(nodeId: string, error: unknown): AppError {
  const text = errorText(error);
  const code = isAppError(error) && error.code !== "internal" ? toErrorCode(error) : "move_failed";
  return new AppError(code, text.includes(nodeId) ? text : `node ${nodeId}: ${text}`);
}

const resumedError = (label: string): AppError =>
  new AppError("move_failed", `${label} was resumed during its move: try again`);

const undecidedError = ({ from, to }: MoveTicket, subject: MoveSubject): AppError =>
  new AppError(
    "no_quorum",
    `the move of ${identify(subject).label} is undecided: it continues on ${from} or ${to} ` +
      "when there is a quorum again",
  );
