/** Restores disks of voters from older copies while registers are written. */
import { toPeerId } from "./world.ts";
import type { DiskCopy } from "./disk.ts";
import type { SimNode } from "./node.ts";
import type { Simulation } from "./simulation.ts";

type Incarnations = readonly (readonly [id: string, number: number])[];

const readRow = (disk: DiskCopy, key: string): unknown => disk.rows.local.get(`setting\0${key}`);

/**
 * Reports whether that node has stored something that the other published after the copy was made.
 */
function knowsMore(node: SimNode, other: SimNode, copy: DiskCopy): boolean {
  const own = (readRow(copy, "voter.lives") ?? []) as Incarnations;
  const heard = (node.disk.local("setting", "voter.heard") ?? []) as [string, Incarnations][];
  const incarnations = heard.find(([peer]) => peer === toPeerId(other.name))?.[1] ?? [];
  return incarnations.some(([id, number]) => number > (own.find(([one]) => one === id)?.[1] ?? 0));
}

const isRestored = (node: SimNode): boolean =>
  (node.disk.local("register", "@voters") as { restored?: boolean } | undefined)?.restored === true;

/**
 * Disks are copied at any moment, and restored one at a time. A copy cannot be recognised as old if
 * no other voter has heard anything later from it. No promise covers this case, so the scenario
 * leaves it out.
 */
export function putCopiesBack(sim: Simulation, voters: readonly SimNode[]): void {
  const { chance } = sim.world;
  const copies = new Map<SimNode, DiskCopy>();
  const again = (meanMs: number, act: () => void): void => {
    sim.world.after(chance.between(0.2, 1.8) * meanMs, () => {
      if (sim.calm) return;
      act();
      again(meanMs, act);
    });
  };
  again(1_500, () => {
    const node = chance.pick(voters);
    copies.set(node, node.disk.copy());
  });
  again(1_000, () => {
    const node = chance.pick(voters);
    const copy = copies.get(node);
    const others = voters.filter((one) => one !== node);
    if (copy === undefined || others.length === 0 || !node.host.up) return;
    const isWhole = (one: SimNode): boolean =>
      !isRestored(one) && !voters.some((other) => knowsMore(other, one, one.disk.copy()));
    if (!others.every((one) => isWhole(one) && knowsMore(one, node, copy))) return;
    copies.delete(node);
    sim.kill(node, 10, 5_000);
    node.disk.putBack(copy);
    sim.world.count("copies put back");
    sim.world.note(`${node.name} gets an older copy of its disk`);
  });
}
