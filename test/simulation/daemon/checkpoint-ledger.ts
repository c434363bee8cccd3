/**
 * What users were promised about their durable sandboxes, compared with what the hosts really hold.
 * A running guest changes its memory and its volume after every step of the simulation.
 */
import type { Simulation } from "../simulation.ts";
import type { DaemonNode } from "./daemon-node.ts";
import { COPIES, type Vm } from "./machine.ts";

const VOLUME_BYTES = 150;

interface Acknowledged {
  /** The state of the guest's memory at the pause. */
  readonly work: number;
  readonly owner: DaemonNode;
  /** No move, takeover or loss has used up one of its two copies since. */
  hasTwoCopies: boolean;
}

export class CheckpointLedger {
  /** The latest acknowledged pause of each sandbox that must not be lost. */
  readonly pauses = new Map<string, Acknowledged>();
  /** Sandboxes whose deletion was acknowledged. */
  readonly deleted = new Set<string>();
  /** Sandboxes of which an operator has said that they do not run, rightly or not. */
  readonly forced = new Set<string>();
  /** The newest state of each guest. Absent after a loss that has taken that state. */
  readonly #work = new Map<string, number>();
  readonly #sim: Simulation;

  constructor(sim: Simulation) {
    this.#sim = sim;
  }

  get #nodes(): readonly DaemonNode[] {
    return this.#sim.nodes as unknown as readonly DaemonNode[];
  }

  findOwners = (id: string): DaemonNode[] =>
    this.#nodes.filter(({ machine }) => machine.vms.has(id) || machine.paused.has(id));

  acknowledge(id: string, owner: DaemonNode, work: number): void {
    const hasTwoCopies = this.findOwners(id).every((node) => node === owner);
    this.pauses.set(id, { work, owner, hasTwoCopies });
  }

  /** Call this before a host loses the guests with these ids, or their copies. */
  noteLoss(ids: readonly string[]): void {
    for (const id of ids) {
      this.#work.delete(id);
      const pause = this.pauses.get(id);
      if (pause?.hasTwoCopies === true) pause.hasTwoCopies = false;
      else this.pauses.delete(id);
    }
  }

  /** Runs after every step. */
  check(): void {
    const owners = new Map<string, string>();
    for (const node of this.#nodes) {
      for (const [id, vm] of node.machine.vms) {
        const other = this.forced.has(id) ? undefined : owners.get(id);
        if (other !== undefined)
          this.#sim.fail(`two running owners of ${id}: ${other}, ${node.name}`);
        owners.set(id, node.name);
        this.#advance(node, id, vm);
      }
    }
    for (const [id, pause] of this.pauses) {
      if (this.findOwners(id).some((node) => node !== pause.owner)) pause.hasTwoCopies = false;
      const wanted = this.#nodes.filter((node) => !pause.hasTwoCopies || node !== pause.owner);
      if (wanted.some((node) => findNewestWork(node, id) >= pause.work)) continue;
      this.#sim.fail(`an acknowledged checkpoint of ${id} is lost`);
    }
  }

  #advance({ name, machine }: DaemonNode, id: string, vm: Vm): void {
    const { work = 0, volumes = [] } = vm;
    if (!this.forced.has(id)) {
      if (this.deleted.has(id)) this.#sim.fail(`${id} was deleted, and runs on ${name}`);
      const least = this.#work.get(id) ?? this.pauses.get(id)?.work ?? 0;
      if (work < least) this.#sim.fail(`${id} runs from an old state on ${name}`);
    }
    this.#work.set(id, (vm.work = work + 1));
    for (const path of volumes) {
      const toContent = (at: number) => `${id} ${at}`.padStart(VOLUME_BYTES, path);
      if (work > 0 && machine.volumeFiles.get(path) !== toContent(work)) {
        this.#sim.fail(`the memory of ${id} does not match ${path} on ${name}`);
      }
      machine.volumeFiles.set(path, toContent(work + 1));
    }
  }
}

/** Looks at the sandbox itself and at flushed copies. Returns -1 if the host has neither. */
function findNewestWork({ machine }: DaemonNode, id: string): number {
  const own = machine.vms.get(id) ?? machine.paused.get(id);
  let newest = own === undefined || machine.unflushed.has(id) ? -1 : (own.work ?? 0);
  for (const [path, text] of machine.moveFiles) {
    if (!path.startsWith(`${COPIES}owner-sandbox-${id}-`) || machine.unflushedCopies.has(path))
      continue;
    newest = Math.max(newest, Number(/"work":(\d+)/.exec(text)?.[1] ?? -1));
  }
  return newest;
}
