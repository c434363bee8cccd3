/**
 * Passes changes to guests that are starting. Other operations wait for the start's lock, and the
 * guest decides how long its start takes.
 */
import type { GuestSpec, StartChange } from "../../../domain/index.ts";
import type { PortMap, Vm } from "../hypervisor.ts";

const ignore = (): void => undefined;

export class ChangeableStart {
  /** Has the latest rules and rates. Undefined while they are those of the start's request. */
  guest: GuestSpec | undefined;
  readonly #skip = new AbortController();
  /** Aborts when the start must no longer wait for the guest's readiness. */
  readonly skipReadiness = this.#skip.signal;
  #target: { readonly vm: Vm; readonly ports: PortMap } | undefined;
  #applied = Promise.resolve();

  async change({ guest, skipsReadiness }: StartChange): Promise<void> {
    if (skipsReadiness === true) this.#skip.abort();
    if (guest === undefined) return;
    this.guest = guest;
    await this.#apply();
  }

  /** Gives the VM the changes so far, and all further changes until `detach`. */
  attach(vm: Vm, ports: PortMap): Promise<void> {
    this.#target = { vm, ports };
    return this.#apply();
  }

  detach(): Promise<void> {
    this.#target = undefined;
    return this.#applied;
  }

  #apply(): Promise<void> {
    const applying = this.#applied.then(async () => {
      const [guest, target] = [this.guest, this.#target];
      if (guest === undefined || target === undefined) return;
      await target.vm.setNetwork(guest, target.ports);
      await target.vm.limitDisks(guest.limits ?? {});
    });
    this.#applied = applying.catch(ignore);
    return applying;
  }
}

export class StartChanges {
  readonly #starts = new Map<string, ChangeableStart>();

  find = (sandboxId: string): ChangeableStart | undefined => this.#starts.get(sandboxId);

  /** Call this before the first wait of a start, because a change may follow at once. */
  async during<T>(sandboxId: string, work: () => Promise<T>): Promise<T> {
    // A second start of the same sandbox is refused, and must not hide the first start.
    if (this.#starts.has(sandboxId)) return work();
    const start = new ChangeableStart();
    this.#starts.set(sandboxId, start);
    try {
      return await work();
    } finally {
      this.#starts.delete(sandboxId);
      await start.detach();
    }
  }
}
