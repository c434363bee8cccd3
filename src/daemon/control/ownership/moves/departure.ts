/** Ends a move on its source, also after a crash: keeps the subject, or removes the stale copy. */
import { volumeKey } from "../../../../domain/index.ts";
import type { ClosedGate } from "../../sandboxes/access/request-gate.ts";
import type { SideDeps } from "./deps.ts";
import { deleteRow, type MoveRow } from "./move-rows.ts";
import { untilDone } from "./until-done.ts";

/** The caller holds the sandbox's lock until `settle` or `finish` has ended. */
export class Departure {
  /** The final round may have reached the target. Before that, the source needs no quorum. */
  mayBeCommitted = false;
  /** Monotonic time at which the guest was paused. */
  suspendedAt: number | undefined;
  /** Bytes that were sent before the final round. */
  sentBefore = 0;
  readonly #deps: SideDeps;
  readonly #row: MoveRow;
  readonly #gate: ClosedGate;
  readonly #releaseVolumes: () => void;

  /** @throws AppError move_in_progress if another move has one of the volumes */
  constructor(deps: SideDeps, row: MoveRow, gate: ClosedGate) {
    this.#deps = deps;
    this.#row = row;
    this.#gate = gate;
    this.#releaseVolumes = deps.volumes.hold(row.subject.volumes.map(volumeKey));
    deps.owners.hold(row.move);
    if (row.subject.sandbox) deps.sandboxes.handOver.leave(row.subject.sandbox, row.move.to);
  }

  /**
   * Aborts the move unless the target has committed it, and acts on the decision.
   * @param onUndecided called while there is no quorum
   * @returns whether the subject has moved
   */
  async settle(onUndecided?: () => void): Promise<boolean> {
    const { owners, sandboxes } = this.#deps;
    const { move, subject } = this.#row;
    const decide = () =>
      owners.decide(move).catch(async (error: unknown) => {
        const note = `its move to ${move.to} is undecided until there is a quorum`;
        await sandboxes.handOver.note(subject.sandbox?.info.sandbox_id ?? "", note);
        onUndecided?.();
        throw error;
      });
    const isMoved = this.mayBeCommitted && (await untilDone(this.#deps, move, decide));
    await this.finish(isMoved);
    return isMoved;
  }

  async finish(isMoved: boolean): Promise<void> {
    const { catalog, owners, sandboxes, closing } = this.#deps;
    const { move, subject } = this.#row;
    const { sandbox } = subject;
    await untilDone(this.#deps, move, async () => {
      if (isMoved) await this.#remove();
      else if (sandbox !== undefined) await sandboxes.handOver.keep(sandbox, closing);
      await deleteRow(catalog, this.#row);
    });
    this.#gate.open();
    this.#releaseVolumes();
    sandboxes.handOver.settle(sandbox?.info.sandbox_id ?? "");
    owners.release(move);
  }

  async #remove(): Promise<void> {
    const { sandboxes, volumes, inventory, driver } = this.#deps;
    const { move, subject } = this.#row;
    const id = subject.sandbox?.info.sandbox_id;
    if (id !== undefined) {
      // The row goes first: a row without its folder would be reported as a sandbox that has ended.
      await sandboxes.handOver.release(id, move.to);
      this.#gate.open(move.to);
      await driver.remove(id);
    }
    for (const key of subject.volumes.map(volumeKey)) {
      if (volumes.has(key)) await inventory.updateVolume(await volumes.remove(key), false);
    }
  }
}
