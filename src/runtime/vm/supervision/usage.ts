/** Measures what the host spends on a sandbox, and the sandbox's traffic. */
import { readFile } from "node:fs/promises";
import type { DriverUse, SandboxTraffic } from "../../../domain/index.ts";
import { readCpuMs } from "../process-state.ts";
import { mapInBatches } from "../folders/batches.ts";
import type { AgentConnections } from "../guests/agent-connections.ts";
import type { Vm } from "../hypervisor.ts";
import type { RunningSandboxes } from "./running.ts";

export async function measureUsage(diskBytes: number, pid: number | undefined): Promise<DriverUse> {
  if (pid === undefined) return { diskBytes };
  const [cpuMs, memory] = await Promise.all([readCpuMs(pid), readMemory(pid)]);
  if (cpuMs === undefined || memory === undefined) return { diskBytes };
  return { cpuMs, ...memory, diskBytes };
}

/**
 * Reads a process's proportional share of memory, and the memory that it has written, which ends
 * with it. Undefined when the process is gone. Costly, because the kernel walks all page tables.
 */
async function readMemory(pid: number) {
  const text = await readFile(`/proc/${pid}/smaps_rollup`, "utf8").catch(() => undefined);
  if (text === undefined) return undefined;
  const bytes = (line: RegExp) => Number(line.exec(text)?.[1] ?? 0) * 1_024;
  return {
    memoryBytes: bytes(/^Pss:\s+(\d+) kB/m),
    ownMemoryBytes: bytes(/^Private_Dirty:\s+(\d+) kB/m),
  };
}

/**
 * Returns the number of distinct processes that exist, and the sum of their proportional set sizes.
 */
export async function measureMemory(
  candidates: readonly number[],
): Promise<{ pids: number; bytes: number }> {
  let pids = 0;
  let bytes = 0;
  for (const pid of new Set(candidates)) {
    const memory = await readMemory(pid);
    if (memory === undefined) continue;
    pids++;
    bytes += memory.memoryBytes;
  }
  return { pids, bytes };
}

/** Reads the traffic of running sandboxes. */
export class TrafficReader {
  readonly #running: RunningSandboxes;
  readonly #agents: AgentConnections;
  /** The last counters that `takeChanged` has returned. */
  readonly #reported = new WeakMap<Vm, string>();

  constructor({ running, agents }: { running: RunningSandboxes; agents: AgentConnections }) {
    this.#running = running;
    this.#agents = agents;
  }

  take = (sandboxId: string) => this.#take(sandboxId, this.#running.connectedVm(sandboxId));

  takeChanged = async () =>
    (await mapInBatches(this.#running.known(), (id) => this.#takeIfChanged(id))).flat();

  async #take(sandboxId: string, vm: Vm | undefined): Promise<SandboxTraffic> {
    const api = await this.#agents.takeTraffic(sandboxId);
    const network = await vm?.traffic();
    return network === undefined ? { api } : { api, network };
  }

  async #takeIfChanged(sandboxId: string) {
    const [vm, pid] = [this.#running.connectedVm(sandboxId), this.#running.get(sandboxId)?.pid];
    const { api, network } = await this.#take(sandboxId, vm);
    const counters = `${network?.sentBytes ?? 0} ${network?.receivedBytes ?? 0}`;
    const hasNetwork = vm !== undefined && counters !== (this.#reported.get(vm) ?? "0 0");
    if (hasNetwork) this.#reported.set(vm, counters);
    const hasApi = api !== undefined && api.sentBytes + api.receivedBytes > 0;
    return hasApi || hasNetwork ? [{ sandboxId, pid, api, network }] : [];
  }
}
