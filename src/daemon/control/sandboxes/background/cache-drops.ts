/** The first remedy for a shortage of memory: guests free their file caches, and lose nothing. */
import type { GrowingVm, MemoryBrake, MemoryShortage } from "../../../../domain/index.ts";
import type { SandboxContext } from "../context.ts";

const MIB = 1_048_576;
const CHECK_MS = 100;
/** The frozen guests wait meanwhile. */
const MAX_MS = 15_000;
/** A guest's balloon begins to report pages two seconds after they were freed. */
const REPORT_MS = 4_000;
/** A smaller guest shares most of its cache with its snapshot. */
const MIN_GUEST_BYTES = 64 * MIB;
const MIN_GAIN_BYTES = 8 * MIB;
/** For a guest that has freed nothing yet. The rest of the margin is needed for its pause. */
const MAX_THAWS = 2;

interface DropDeps extends Pick<SandboxContext, "clock" | "driver"> {
  readonly brake: Pick<MemoryBrake, "thaw">;
  readonly read: () => Promise<MemoryShortage | undefined>;
  /** Undefined for a guest that takes no request now. */
  readonly findGuestId: (vm: GrowingVm) => string | undefined;
}

interface Drop {
  /** The monotonic time until which the guest may return memory. Infinite before its response. */
  endsAt: number;
  thawsLeft: number;
}

export class CacheDrops {
  readonly #deps: DropDeps;
  /** By pid: the least size since the last drop. A guest that has not grown has no new cache. */
  #leastBytes = new Map<number, number>();

  constructor(deps: DropDeps) {
    this.#deps = deps;
  }

  /** @returns true when the shortage is over, and false when waiting longer is useless or unsafe */
  async run(signal: AbortSignal): Promise<boolean> {
    const { clock, brake, read } = this.#deps;
    const drops = new Map<number, Drop>();
    for (const until = clock.monotonic() + MAX_MS; clock.monotonic() < until;) {
      const shortage = await read();
      if (shortage === undefined) return true;
      this.#beginDrops(shortage.vms, drops);
      if (shortage.isCritical) break;
      const active = shortage.vms.flatMap((vm) => {
        const drop = drops.get(vm.pid);
        return drop !== undefined && clock.monotonic() < drop.endsAt ? { vm, drop } : [];
      });
      // A frozen guest can neither free pages nor report them. The largest may have most to free.
      const [next] = active
        .filter(({ vm, drop }) => vm.isFrozen && !vm.isReleased && drop.thawsLeft > 0)
        .sort((a, b) => b.vm.bytes - a.vm.bytes);
      if (next !== undefined && (await brake.thaw(next.vm.pid))) next.drop.thawsLeft--;
      else if (active.every(({ vm }) => vm.isFrozen)) break;
      await clock.sleep(CHECK_MS, { signal });
    }
    return false;
  }

  #beginDrops(vms: readonly GrowingVm[], drops: Map<number, Drop>): void {
    const before = this.#leastBytes;
    this.#leastBytes = new Map();
    for (const vm of vms) {
      const { pid, bytes, isFrozen } = vm;
      const leastBytes = Math.min(bytes, before.get(pid) ?? 0);
      const mayHaveCache = bytes >= Math.max(MIN_GUEST_BYTES, leastBytes + MIN_GAIN_BYTES);
      const drop = !drops.has(pid) && (isFrozen || mayHaveCache) ? this.#begin(vm) : undefined;
      if (drop !== undefined) drops.set(pid, drop);
      this.#leastBytes.set(pid, drop === undefined ? leastBytes : bytes);
    }
  }

  #begin(vm: GrowingVm): Drop | undefined {
    const { clock, driver, findGuestId } = this.#deps;
    const id = findGuestId(vm);
    if (id === undefined || driver.caches === undefined) return undefined;
    const drop = { endsAt: Infinity, thawsLeft: MAX_THAWS };
    const end = (freedBytes: number): void => {
      // Without a gain, the guest may still report what it had freed just before.
      drop.endsAt = clock.monotonic() + REPORT_MS;
      if (freedBytes >= MIN_GAIN_BYTES) drop.thawsLeft += MAX_THAWS;
    };
    driver.caches.drop(id).then(end, () => (drop.endsAt = -Infinity));
    return drop;
  }
}
