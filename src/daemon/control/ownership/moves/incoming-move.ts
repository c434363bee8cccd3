/**
 * The target's side of a move. It fetches the source's checkpoints. After the final one it loads
 * the guest, and commits the move only when all that is left is to let the guest run.
 */
import {
  AppError,
  assertStartsGuests,
  allEnded,
  groupImageFiles,
  isAppError,
  misfit,
  hasProcess,
  originSnapshotId,
  withTimeLimit,
  type Checkpoint,
  type DriverMoves,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import { toReplicaVersions } from "../../replicas/publish-replica.ts";
import type { MemoryReservation } from "../../sandboxes/admission/memory-admission.ts";
import type { ReceivedFile } from "../../transfer/receiver.ts";
import { imageNames } from "../../volumes/volume-record.ts";
import { Arrival } from "./arrival.ts";
import { CheckpointCopy } from "./checkpoint-copy.ts";
import type { SideDeps } from "./deps.ts";
import { fetchRootfs } from "./fetch-rootfs.ts";
import { writeRow } from "./move-rows.ts";
import type { Round, RoundProgress } from "./move-rpc.ts";
import { toRemoteSource, POLL_MS } from "../../transfer/transfer-rpc.ts";

/**
 * The source may need long between two rounds, to save and hash a large guest. It may also have
 * restarted too quickly to be reported as down, so the target asks after this time.
 */
const SILENCE_MS = POLL_MS + 1_000;
/**
 * The target gives up after this many status requests without a response, even if other nodes reach
 * the source.
 */
const MAX_UNANSWERED = 4;

export interface IncomingDeps extends SideDeps {
  readonly moves: DriverMoves;
}

type Outcome = Pick<RoundProgress, "sandbox"> & { readonly runningSince?: number };

export class IncomingMove {
  readonly from: string;
  /** Resolves when the move is settled and nothing is left to clean up. */
  readonly ended: Promise<void>;
  readonly #deps: IncomingDeps;
  readonly #arrival: Arrival;
  readonly #copy: CheckpointCopy;
  readonly #abort = new AbortController();
  readonly #signal: AbortSignal;
  readonly #ended: PromiseWithResolvers<void> = Promise.withResolvers();
  #current: { readonly round: number; readonly outcome: Promise<Outcome> } | undefined;
  #progress = 0;
  #memory: MemoryReservation | undefined;
  /** The image, versions and snapshot that the earlier rounds have prepared for. */
  #prepared = "";
  #isEnding = false;
  #silence: { cancel(): void } | undefined;

  /** @throws AppError as `Arrival` */
  constructor(deps: IncomingDeps, { move, subject }: Round) {
    this.#deps = deps;
    this.from = move.from;
    this.#arrival = new Arrival(deps, { move, subject });
    this.ended = this.#ended.promise;
    const signal = (this.#signal = AbortSignal.any([this.#abort.signal, deps.closing]));
    const { client, compress } = deps;
    const { move_id, from } = move;
    this.#copy = new CheckpointCopy(deps, move, {
      signal,
      onProgress: () => this.#progress++,
      source: toRemoteSource(compress, (method, request) =>
        client.call(from, method, { move_id, ...request }, { signal }),
      ),
    });
  }

  /** Begins the round unless it is under way, and waits a while for its end. */
  async poll(round: Round): Promise<RoundProgress> {
    const { clock } = this.#deps;
    this.#watchSource();
    if (this.#current === undefined || round.round > this.#current.round) {
      this.#signal.throwIfAborted();
      const before = this.#current?.outcome ?? Promise.resolve();
      const outcome = before.then(() => this.#receive(round));
      this.#current = { round: round.round, outcome };
      outcome.catch(() => this.#end(() => this.#arrival.settle()));
    }
    const result = await withTimeLimit(this.#current.outcome, { clock, ms: POLL_MS });
    const { sandbox, runningSince } = result ?? {};
    const running_ms = runningSince === undefined ? undefined : clock.monotonic() - runningSince;
    return { is_done: result !== undefined, progress: this.#progress, sandbox, running_ms };
  }

  /** Gives up, unless the move is committed. @param why completes "the source …" */
  cancel(why: string): void {
    this.#abort.abort(new AppError("move_failed", `the source ${this.from} ${why}`));
    const settle = () => this.#end(() => this.#arrival.settle());
    (this.#current?.outcome ?? Promise.resolve()).then(settle, settle);
  }

  #watchSource(unanswered = 0): void {
    const { clock, client } = this.#deps;
    this.#silence?.cancel();
    if (this.#isEnding) return;
    const ask = async (): Promise<void> => {
      const { move_id } = this.#arrival.row.move;
      const status = await client.call(this.from, "status", { move_id }).catch(() => undefined);
      if (this.#silence !== timer) return;
      if (status?.is_active === false) this.cancel("has given up");
      else if (status !== undefined) this.#watchSource();
      else if (unanswered + 1 < MAX_UNANSWERED) this.#watchSource(unanswered + 1);
      else this.cancel("is silent");
    };
    const timer = clock.after(SILENCE_MS, () => void ask());
    this.#silence = timer;
  }

  #end(settle: () => Promise<void>): void {
    if (this.#isEnding) return;
    this.#isEnding = true;
    this.#silence?.cancel();
    this.#abort.abort(new AppError("move_failed", "the move has ended"));
    this.#memory?.release();
    // If this cleanup fails, the driver removes the files at the next start.
    this.#ended.resolve(settle().then(() => this.#copy.remove().catch(() => undefined)));
  }

  async #receive(round: Round): Promise<Outcome> {
    const { catalog, sandboxes } = this.#deps;
    const { move, subject } = round;
    this.#signal.throwIfAborted();
    sandboxes.handOver.assertHostStays();
    assertSameVolumes(this.#arrival.row.subject.volumes.flatMap(imageNames), round);
    this.#arrival.row = { move, subject };
    const written = writeRow(catalog, this.#arrival.row);
    written.catch(() => undefined);
    try {
      // The first row must be durable before there are files that only it explains.
      if (this.#prepared === "") await written;
      await this.#prepare(round);
      const received = await this.#copy.update(round);
      if (round.is_final) return await this.#takeOver(round, received, written);
      await written;
      return {};
    } finally {
      // A late write would bring back the row of a move that has ended.
      await written.catch(() => undefined);
    }
  }

  /** Checks and provides what the sandbox needs here. A rollback or a resume may change that. */
  async #prepare({ subject, checkpoint, memory_bytes }: Round): Promise<void> {
    const { sandboxes, records } = this.#deps;
    const { info } = subject.sandbox ?? {};
    const { artifact_id = "", versions } = checkpoint;
    const needs = JSON.stringify([artifact_id, versions, info && originSnapshotId(info)]);
    if (info !== undefined && hasProcess(info)) {
      this.#memory ??= await this.#reserveMemory(info, memory_bytes);
    }
    if (needs === this.#prepared) return;
    this.#prepared = needs;
    if (info === undefined) return;
    await this.#assertFits(versions);
    await sandboxes.handOver.protectTemplate(info);
    const artifact = records.get("artifact", artifact_id);
    if (artifact === undefined) {
      throw new AppError("artifact_not_found", `artifact ${artifact_id} not found`);
    }
    await fetchRootfs(this.#deps, artifact, {
      signal: this.#signal,
      onProgress: () => this.#progress++,
    });
    this.#deps.startLists?.prefetch(originSnapshotId(info), info.project);
  }

  /** @throws AppError driver_unavailable, snapshot_incompatible */
  async #assertFits(versions: Checkpoint["versions"]): Promise<void> {
    const { driver } = this.#deps;
    if (versions === undefined) return;
    // A driver knows all its versions only after its trial boot.
    await assertStartsGuests(driver, this.#signal);
    const host = { ...toReplicaVersions(await driver.versions()), driver: driver.name };
    const why = misfit({ ...versions, driver: driver.name }, host);
    if (why !== undefined) throw new AppError("snapshot_incompatible", `cannot resume it: ${why}`);
  }

  async #reserveMemory(info: SandboxInfo, bytes: number): Promise<MemoryReservation> {
    const { memory, nodes } = this.#deps;
    const origin = originSnapshotId(info);
    const count = Math.max(1, Math.ceil(bytes / memory.expectedBytes(origin)));
    return memory.reserve(origin, count).catch((error: unknown) => {
      if (!isAppError(error, "no_capacity")) throw error;
      const what = `node ${nodes.self} has no memory for it`;
      throw new AppError("no_capacity", what, { meta: error.meta });
    });
  }

  async #takeOver(
    { move, subject: { sandbox, volumes } }: Round,
    received: Record<"files" | "volumes", readonly ReceivedFile[]>,
    written: Promise<void>,
  ): Promise<Outcome> {
    const { moves, owners, sandboxes, clock } = this.#deps;
    const { handOver } = sandboxes;
    const id = sandbox?.info.sandbox_id;
    this.#arrival.closeGate();
    await allEnded([
      this.#deps.volumes.importImages(volumes, received.volumes),
      ...(id ? [moves.import(id, received.files)] : []),
    ]);
    const flushes = [written, ...(id ? [moves.flush(id)] : [])];
    const durable = allEnded(flushes);
    durable.catch(() => undefined);
    const commit = async (): Promise<void> => {
      await durable;
      this.#signal.throwIfAborted();
      // On the source, the subject stays usable while this host is down.
      handOver.assertHostStays();
      this.#arrival.mayBeCommitted = true;
      if (!(await owners.commit(move))) throw new AppError("move_failed", "the move was aborted");
    };
    const isRunning = sandbox !== undefined && hasProcess(sandbox.info);
    if (id !== undefined && !isRunning) await moves.tryLoad?.(id);
    const options = { signal: this.#deps.closing, beforeRun: commit };
    // The lock makes a shutdown wait until there is a process to save.
    const resumed = await (isRunning
      ? handOver.lock(sandbox.info.sandbox_id, () => handOver.resume(sandbox, options))
      : commit());
    const runningSince = clock.monotonic();
    if (id !== undefined) this.#memory?.started([id]);
    this.#memory = undefined;
    const adopted = this.#arrival.adopt(resumed ?? undefined);
    this.#end(async () => {
      await adopted;
    });
    return { sandbox: await adopted, runningSince };
  }
}

/**
 * A round must have exactly the reserved volumes, because their names become paths.
 * @throws AppError wire_invalid
 */
function assertSameVolumes(reserved: readonly string[], { subject, checkpoint }: Round): void {
  const lists = [
    subject.volumes.flatMap(imageNames),
    [...groupImageFiles(checkpoint.volumes).keys()],
  ];
  if (lists.every((names) => names.join() === reserved.join())) return;
  throw new AppError("wire_invalid", "a round of a move names other volumes");
}
