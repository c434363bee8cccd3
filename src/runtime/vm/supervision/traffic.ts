/** Reads the traffic of running sandboxes. */
import type { SandboxTraffic } from "../../../domain/index.ts";
import { mapInBatches } from "../folders/batches.ts";
import type { AgentConnections } from "../guests/agent-connections.ts";
import type { Vm } from "../hypervisor.ts";
import type { RunningSandboxes } from "./running.ts";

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
