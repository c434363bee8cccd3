/** Ends a move on its target, also after a crash: adopts the subject, or removes what has come. */
import {
  AppError,
  sandboxKeys,
  volumeKey,
  type DriverSandbox,
  type SandboxInfo,
} from "../../../../domain/index.ts";
import type { ClosedGate } from "../../sandboxes/access/request-gate.ts";
import type { SideDeps } from "./deps.ts";
import { deletedRow, deleteRow, type MoveRow } from "./move-rows.ts";
import { afterMove } from "./move-subject.ts";
import { untilDone } from "./until-done.ts";

/** Reserves the subject's names from its creation until `settle` or `finish` has ended. */
export class Arrival {
  /** Has the subject as the source has last described it. */
  row: MoveRow;
  /** Whether this node may have tried to commit the move. Only the target commits a move. */
  mayBeCommitted = false;
  readonly #deps: SideDeps;
  readonly #releases: (() => void)[] = [];
  #gate: ClosedGate | undefined;

  /** @throws AppError sandbox_already_exists, volume_already_exists, move_in_progress */
  constructor(deps: SideDeps, row: MoveRow) {
    this.#deps = deps;
    this.row = row;
    const { sandboxes, volumes, owners } = deps;
    const { move, subject } = row;
    const keys = subject.volumes.map(volumeKey);
    try {
      if (owners.isBusy(move.record_id)) {
        throw new AppError("move_in_progress", `${move.to} has not settled an earlier move of it`);
      }
      this.#releases.push(volumes.hold(keys));
      const taken = keys.find(volumes.has);
      if (taken !== undefined) {
        throw new AppError("volume_already_exists", `${move.to} has a volume ${taken}`);
      }
      const info = subject.sandbox?.info;
      if (info !== undefined) {
        sandboxes.handOver.expect(info, subject.sandbox?.spec);
        this.#releases.push(() => sandboxes.handOver.settle(info.sandbox_id));
      }
    } catch (error) {
      for (const release of this.#releases) release();
      throw error;
    }
    owners.hold(move);
    this.#releases.push(() => owners.release(move));
  }

  /** Makes requests for the sandbox wait until the move has ended. */
  closeGate(): void {
    const { sandbox } = this.row.subject;
    if (sandbox) this.#gate ??= this.#deps.sandboxes.gate.close(sandboxKeys(sandbox.info));
  }

  /** Aborts the move unless it is committed, and acts on the decision. */
  async settle(): Promise<void> {
    const { move } = this.row;
    const decide = () => this.#deps.owners.decide(move);
    if (this.mayBeCommitted && (await untilDone(this.#deps, move, decide))) await this.adopt();
    else await this.#end(() => this.#discard());
  }

  /** Call this when the move is committed. @param resumed the guest, if it runs already */
  adopt(resumed?: DriverSandbox): Promise<SandboxInfo | undefined> {
    const { sandboxes, volumes, inventory, catalog, closing: signal } = this.#deps;
    const { sandbox, volumes: arrived } = afterMove(this.row.subject, this.row.move);
    return this.#end(async () => {
      for (const volume of arrived) {
        await volumes.accept(volume);
        await inventory.updateVolume(volume, true);
      }
      if (sandbox === undefined) {
        await deleteRow(catalog, this.row);
        return undefined;
      }
      const local = [deletedRow(this.row)];
      const { handOver, gate } = sandboxes;
      const adopt = () => handOver.adopt(sandbox, { resumed, local, signal });
      const info = await handOver.lock(sandbox.info.sandbox_id, adopt);
      gate.forget(sandboxKeys(info));
      return info;
    });
  }

  async #discard(): Promise<void> {
    const { driver, volumes, catalog } = this.#deps;
    const { sandbox, volumes: arrived } = this.row.subject;
    if (sandbox !== undefined) await driver.remove(sandbox.info.sandbox_id);
    for (const volume of arrived) await volumes.discard(volume);
    await deleteRow(catalog, this.row);
  }

  async #end<T>(step: () => Promise<T>): Promise<T> {
    const result = await untilDone(this.#deps, this.row.move, step);
    this.#gate?.open();
    for (const release of this.#releases) release();
    return result;
  }
}
