/**
 * The scenario `bases`: the requests and faults of `operations` on nodes that share the saved memory
 * of their templates. In some seeds one node has other versions, and must boot by itself.
 */
import type { Scenario } from "../simulation.ts";
import { getDrawn, operationNode, operations } from "./operations.ts";

export const bases: Scenario = {
  ...operations,
  node(sim, name, config) {
    const node = operationNode(sim, name, config);
    node.machine.runsGuests = true;
    if (name === "c" && sim.world.chance.happens(0.3)) node.machine.guest = "g2";
    return node;
  },
  hear(sim, at, entry) {
    operations.hear?.(sim, at, entry);
    const { machine } = getDrawn(sim).nodes.find(({ name }) => name === at) ?? {};
    for (const [dir, snapshot] of entry.kind === "replica" ? (machine?.dirs ?? []) : []) {
      const guest = snapshot?.versions.guest_image_version ?? machine?.guest;
      if (guest !== machine?.guest) sim.fail(`${at} has ${dir} with another node's versions`);
    }
  },
};
