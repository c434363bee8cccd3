/** Sends the main thread what has changed in the status of a worker's sandboxes and work queues. */
import type { Remote } from "../../../system/threads/remote.ts";
import type { VmDriver } from "../driver.ts";
import type { SandboxStatus, NodeServices } from "./node-services.ts";
import type { WorkQueues } from "../../../system/work/work-queues.ts";

const PERIOD_MS = 1_000;

interface ReportDeps {
  readonly driver: VmDriver;
  readonly queues: WorkQueues;
  readonly services: Remote<NodeServices>;
  readonly owned: ReadonlySet<string>;
}

export class StatusReports {
  readonly #deps: ReportDeps;
  readonly #sent = new Map<string, SandboxStatus>();
  /** As JSON. */
  #sentFailures = "[]";
  readonly #stop: () => Promise<void>;

  constructor(deps: ReportDeps) {
    this.#deps = deps;
    this.#stop = deps.queues.every("status-reports", PERIOD_MS, () => {
      this.#sendFailures();
      this.send();
    });
  }

  send(sandboxIds: Iterable<string> = this.#deps.owned): void {
    const { driver, services } = this.#deps;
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
    if (changes.size > 0) services.events.onStatus.notify(changes);
  }

  forget(sandboxId: string): void {
    this.#sent.delete(sandboxId);
  }

  close(): void {
    void this.#stop();
  }

  /** Leaves out the runs that succeed, because each report wakes the main thread. */
  #sendFailures(): void {
    const { queues, services } = this.#deps;
    const failing = queues.status().filter(({ failures }) => failures.length > 0);
    const text = JSON.stringify(failing);
    if (text !== this.#sentFailures) services.reportQueues.notify(failing);
    this.#sentFailures = text;
  }
}
