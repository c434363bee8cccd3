/** Sends the main thread what has changed in the status of a worker's sandboxes. */
import type { Clock } from "../../../../domain/index.ts";
import type { Remote } from "../../../../system/threads/remote.ts";
import type { VmDriver } from "../driver.ts";
import type { SandboxStatus, WorkerEvents } from "./node-services.ts";

const PERIOD_MS = 1_000;

interface ReportDeps {
  readonly driver: VmDriver;
  readonly clock: Clock;
  readonly events: Remote<WorkerEvents>;
  readonly owned: ReadonlySet<string>;
}

export class StatusReports {
  readonly #deps: ReportDeps;
  readonly #sent = new Map<string, SandboxStatus>();
  #timer: { cancel(): void };

  constructor(deps: ReportDeps) {
    this.#deps = deps;
    this.#timer = this.#wait();
  }

  send(sandboxIds: Iterable<string> = this.#deps.owned): void {
    const { driver, events } = this.#deps;
    const changes = new Map<string, SandboxStatus>();
    for (const id of sandboxIds) {
      const last = this.#sent.get(id);
      const [clockOffsetMs, warning] = [driver.clockOffset(id), driver.layers.findWarning(id)];
      const isUnfiltered = driver.isUnfiltered(id);
      const isKnown =
        last?.clockOffsetMs === clockOffsetMs &&
        last?.warning === warning &&
        (last?.isUnfiltered ?? false) === isUnfiltered;
      if (!isKnown) changes.set(id, { clockOffsetMs, warning, isUnfiltered });
    }
    for (const [id, status] of changes) this.#sent.set(id, status);
    if (changes.size > 0) events.onStatus.notify(changes);
  }

  forget(sandboxId: string): void {
    this.#sent.delete(sandboxId);
  }

  close(): void {
    this.#timer.cancel();
  }

  #wait(): { cancel(): void } {
    return this.#deps.clock.after(PERIOD_MS, () => {
      this.send();
      this.#timer = this.#wait();
    });
  }
}
