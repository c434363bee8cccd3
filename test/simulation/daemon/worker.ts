/**
 * The thread through which a simulated daemon reaches its guests. Its death fails the calls under
 * way, before or after their effect, and ends the connections to guests. The guests keep running.
 */
import { AppError } from "../../../src/domain/index.ts";
import type { Machine, Vm } from "./machine.ts";

export interface CallOptions {
  readonly maxMs?: number;
  readonly signal?: AbortSignal | undefined;
  /** The next thread finds out that the call has taken effect, and its caller gets the result. */
  readonly isConcluded?: boolean;
  readonly lostCode?: "sandbox_unavailable";
}

export class SimWorker {
  onExit: ((sandboxId: string, pid: number) => void) | undefined;
  readonly #machine: Machine;
  readonly #connections = new Map<Vm, AbortController>();
  #deaths = 0;

  constructor(machine: Machine) {
    this.#machine = machine;
  }

  /** @param times with more than one death, no thread concludes the interrupted calls */
  kill(times = 1): void {
    this.#deaths += times;
    this.#machine.host.world.note("the worker dies");
    for (const vm of this.#connections.keys()) this.disconnect(vm);
  }

  async call<T>(name: string, effect: () => T | Promise<T>, options: CallOptions = {}): Promise<T> {
    const { maxMs = 5, signal, isConcluded = false, lostCode = "driver_unavailable" } = options;
    const machine = this.#machine;
    const [clock, { chance }] = [machine.host.clock(), machine.host.world];
    const before = this.#deaths;
    const assertAlive = (toleratedDeaths: number, meta = {}) => {
      if (this.#deaths - before > toleratedDeaths)
        throw new AppError(lostCode, `the worker has ended during ${name}`, { meta });
    };
    await clock.sleep(chance.between(1, maxMs), { signal });
    await machine.passStep(`before ${name}`);
    assertAlive(0);
    machine.host.world.note(`${machine.host.name} ${name}`);
    const result = await effect();
    await clock.sleep(chance.between(1, 5));
    await machine.passStep(`after ${name}`);
    assertAlive(isConcluded ? 1 : 0, { may_have_succeeded: isConcluded });
    return result;
  }

  /** @returns the signal that reports the end of the connection */
  connect(vm: Vm): AbortSignal {
    const connection = this.#connections.get(vm) ?? new AbortController();
    this.#connections.set(vm, connection);
    return connection.signal;
  }

  disconnect(vm: Vm): void {
    const reason = new AppError("sandbox_unavailable", "the connection to the guest is lost");
    this.#connections.get(vm)?.abort(reason);
    this.#connections.delete(vm);
  }

  reportExit(vm: Vm): void {
    this.disconnect(vm);
    this.onExit?.(vm.sandbox.sandboxId, vm.sandbox.pid ?? 0);
  }
}
