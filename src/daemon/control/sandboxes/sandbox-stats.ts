/** Measures what sandboxes use, on the host and as they see it themselves. */
import {
  timestampNow,
  type Clock,
  type DriverUse,
  type GuestUse,
  type RuntimeDriver,
  type SandboxInfo,
  type SandboxStats,
} from "../../../domain/index.ts";
import { isAsleep } from "./observed-state.ts";

export interface StatsDeps {
  readonly driver: RuntimeDriver;
  readonly clock: Clock;
}

interface Reading {
  readonly cpuMs: number;
  readonly at: number;
}

/** Time between two readings of the processor time, if there is no recent one. */
const WINDOW_MS = 250;
const RECENT_MS = 60_000;
/** A guest that does not respond in this time is only measured from outside. */
const GUEST_TIMEOUT_MS = 3_000;
const MEBIBYTE = 1_048_576;

export class SandboxMeter {
  readonly #deps: StatsDeps;
  readonly #readings = new Map<string, Reading>();
  /** The last response of each guest that may sleep, which holds while it does. */
  readonly #guests = new Map<string, GuestUse>();

  constructor(deps: StatsDeps) {
    this.#deps = deps;
  }

  async measure(info: SandboxInfo): Promise<SandboxStats> {
    const { clock } = this.#deps;
    const { sandbox_id: id, sleep_after_s = 0 } = info;
    const inside = isAsleep(info) ? this.#guests.get(id) : this.#inside(info);
    const [host, guest] = await Promise.all([this.#onHost(info), inside]);
    if (guest !== undefined && sleep_after_s > 0) this.#guests.set(id, guest);
    const { use, usedPct = isAsleep(info) ? 0 : undefined } = host;
    return {
      sandbox_id: info.sandbox_id,
      at: timestampNow(clock),
      cpu_count: info.cpu_count ?? 1,
      ...(usedPct === undefined ? {} : { cpu_used_pct: usedPct }),
      ...(use?.cpuMs === undefined ? {} : { cpu_ms: use.cpuMs }),
      ...(use?.memoryBytes === undefined ? {} : { memory_host_bytes: use.memoryBytes }),
      ...(use === undefined ? {} : { disk_host_bytes: use.diskBytes }),
      memory_total_bytes: guest?.memoryTotalBytes ?? (info.memory_mib ?? 0) * MEBIBYTE,
      ...(guest === undefined ? {} : guestFields(guest)),
    };
  }

  forget(sandboxId: string): void {
    this.#guests.delete(sandboxId);
  }

  async #onHost(info: SandboxInfo): Promise<{ use?: DriverUse; usedPct?: number }> {
    const { driver, clock } = this.#deps;
    const { sandbox_id: id, cpu_count: processors = 1, pid = 0 } = info;
    const key = `${id}/${pid}`;
    const read = async () => {
      const use = await driver.measure?.(id);
      return { use, at: clock.monotonic() };
    };
    let last = this.#readings.get(key);
    if (last === undefined || clock.monotonic() - last.at > RECENT_MS) {
      const { use, at } = await read();
      if (use === undefined) return {};
      if (use.cpuMs === undefined) return { use };
      last = { cpuMs: use.cpuMs, at };
    }
    await clock.sleep(Math.max(0, WINDOW_MS - (clock.monotonic() - last.at)));
    const { use, at } = await read();
    if (use?.cpuMs === undefined) return use === undefined ? {} : { use };
    this.#keep(key, { cpuMs: use.cpuMs, at });
    const share = (use.cpuMs - last.cpuMs) / (at - last.at) / processors;
    return { use, usedPct: Math.round(Math.min(1, Math.max(0, share)) * 1_000) / 10 };
  }

  #keep(key: string, reading: Reading): void {
    this.#readings.set(key, reading);
    for (const [old, { at }] of this.#readings) {
      if (reading.at - at > RECENT_MS) this.#readings.delete(old);
    }
  }

  async #inside({ sandbox_id: id, status }: SandboxInfo): Promise<GuestUse | undefined> {
    const { driver, clock } = this.#deps;
    if (status !== "RUNNING" || !driver.capabilities.guestAccess) return undefined;
    const enough = new AbortController();
    const late = clock.sleep(GUEST_TIMEOUT_MS, { signal: enough.signal }).then(
      () => undefined,
      () => undefined,
    );
    try {
      const guest = driver.guest(id).then((access) => access.measure());
      return await Promise.race([guest, late]);
    } catch {
      return undefined;
    } finally {
      enough.abort();
    }
  }
}

const guestFields = (guest: GuestUse) => ({
  memory_used_bytes: guest.memoryUsedBytes,
  memory_cache_bytes: guest.memoryCacheBytes,
  disk_total_bytes: guest.diskTotalBytes,
  disk_used_bytes: guest.diskUsedBytes,
  network_received_bytes: guest.receivedBytes,
  network_sent_bytes: guest.sentBytes,
});
