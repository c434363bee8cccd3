/** Accidents of a host's data folder and clock. None of them may destroy data that exists once. */
import type { Simulation } from "../simulation.ts";
import type { DaemonNode } from "./daemon-node.ts";
import { getDrawn } from "./operations.ts";

const HOUR_MS = 3_600_000;

type Disaster = (sim: Simulation, node: DaemonNode) => void;

/**
 * A bigger disk, a restored backup or a renamed mount: the folder has another path at the start.
 */
const moved: Disaster = (sim, node) => {
  if (!node.host.up) return;
  sim.kill(node, 10, 2_000);
  node.machine.move();
};

/** The disk with the snapshots is mounted after the daemon has started. */
const late: Disaster = (sim, node) => {
  if (!node.host.up) return;
  sim.kill(node, 10, 500);
  node.machine.unreadableUntil = sim.world.now + sim.world.chance.between(500, 8_000);
};

/** The disk with the snapshots is unreadable for a while as the daemon runs. */
const unreadable: Disaster = (sim, node) => {
  node.machine.unreadableUntil = sim.world.now + sim.world.chance.between(50, 5_000);
};

/** NTP sets the clock, or the host starts with the time of its battery clock. */
const clockSet: Disaster = (sim, { host }) => {
  host.wallOffset += sim.world.chance.between(-HOUR_MS, HOUR_MS);
};

const ALL: Readonly<Record<string, Disaster>> = {
  "moved folders": moved,
  "late folders": late,
  "unreadable folders": unreadable,
  "clocks that were set": clockSet,
};

/** Number of accidents: none in some runs, many in others. */
export function disasters(sim: Simulation): void {
  const { nodes } = getDrawn(sim);
  const { world } = sim;
  const { chance } = world;
  const meanMs = chance.happens(0.4) ? 0 : chance.between(3_000, 20_000);
  const again = () => {
    if (meanMs === 0) return;
    world.after(chance.between(0.2, 1.8) * meanMs, () => {
      if (sim.calm) return;
      const name = chance.pick(Object.keys(ALL));
      const node = chance.pick(nodes);
      world.count(name);
      world.note(`${node.name}: ${name}`);
      ALL[name]?.(sim, node);
      again();
    });
  };
  again();
}
