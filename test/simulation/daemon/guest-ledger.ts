/**
 * What users were promised about their sandboxes and volumes, compared with what the hosts really
 * hold. A running guest changes its memory and its volume after every step of the simulation, so a
 * guest that continues from an earlier state is noticed at once.
 */
import type { Simulation } from "../simulation.ts";
import type { DaemonNode } from "./daemon-node.ts";
import type { Vm } from "./machine.ts";

/** Several chunks, of which a write changes only the last. */
const VOLUME_BYTES = 150;

export const volumePath = (name: string): string => `/volumes/${name}.ext4`;

export class GuestLedger {
  /** Sandboxes that must exist, with whether they must be running. */
  readonly sandboxes = new Map<string, { mustRun: boolean }>();
  /** Sandboxes whose deletion was acknowledged. */
  readonly deleted = new Set<string>();
  /** The newest state of each guest's memory. Only a return to a checkpoint may lower it. */
  readonly work = new Map<string, number>();
  /** The newest content of each volume that must exist, by its path. */
  readonly volumes = new Map<string, string>();
  readonly #sim: Simulation;

  constructor(sim: Simulation) {
    this.#sim = sim;
  }

  get #nodes(): readonly DaemonNode[] {
    return this.#sim.nodes as unknown as readonly DaemonNode[];
  }

  /** Call this before a host loses its power: the guests that run there may be lost. */
  excuse({ machine }: DaemonNode): void {
    for (const id of machine.vms.keys()) this.sandboxes.delete(id);
  }

  /** Lists the nodes that have a process or the files of the sandbox. */
  findHolders = (id: string): DaemonNode[] =>
    this.#nodes.filter(({ machine }) => machine.vms.has(id) || machine.paused.has(id));

  /** Runs after every step. */
  check(): void {
    const owners = new Map<string, string>();
    for (const node of this.#nodes) {
      for (const [id, vm] of node.machine.vms) {
        const other = owners.get(id);
        if (other !== undefined)
          this.#sim.fail(`two running owners of ${id}: ${other}, ${node.name}`);
        owners.set(id, node.name);
        this.#advance(node, id, vm);
      }
    }
    for (const id of this.sandboxes.keys()) {
      const isNewest = ({ machine }: DaemonNode) =>
        !machine.unflushed.has(id) &&
        (machine.vms.has(id) || machine.paused.get(id)?.work === this.work.get(id));
      if (!this.findHolders(id).some(isNewest)) this.#sim.fail(`sandbox ${id} is lost`);
    }
    for (const [path, content] of this.volumes) {
      const isNewest = ({ machine }: DaemonNode) =>
        machine.volumeFiles.get(path) === content && !machine.unflushedVolumes.has(path);
      if (!this.#nodes.some(isNewest)) this.#sim.fail(`volume ${path} is lost`);
    }
  }

  #advance({ name, machine }: DaemonNode, id: string, vm: Vm): void {
    if (this.deleted.has(id)) this.#sim.fail(`${id} was deleted, and runs on ${name}`);
    if (vm.work !== this.work.get(id)) this.#sim.fail(`${id} runs from an old state on ${name}`);
    vm.work = (vm.work ?? 0) + 1;
    this.work.set(id, vm.work);
    for (const path of vm.volumes ?? []) {
      if (machine.volumeFiles.get(path) !== this.volumes.get(path)) {
        this.#sim.fail(`${id} has an old state of ${path} on ${name}`);
      }
      const content = `${id} ${vm.work}`.padStart(VOLUME_BYTES, path);
      machine.volumeFiles.set(path, content);
      this.volumes.set(path, content);
    }
  }

  /** Lists what differs from the promises, once all faults have ended. */
  *findBroken(): Generator<string> {
    for (const [id, { mustRun }] of this.sandboxes) {
      const holders = this.findHolders(id);
      if (holders.length !== 1) yield `${id} is on ${holders.length} nodes`;
      if (mustRun && holders[0]?.machine.vms.has(id) === false) yield `${id} does not run on`;
    }
    for (const id of this.deleted) {
      if (this.findHolders(id).length > 0) yield `${id} was deleted and is there`;
    }
    for (const path of this.volumes.keys()) {
      const holders = this.#nodes.filter(({ machine }) => machine.volumeFiles.has(path));
      if (holders.length !== 1) yield `${path} is on ${holders.length} nodes`;
    }
  }
}
