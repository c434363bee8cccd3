/** The scenario `fleet-successors`: a host returns when all members that it knew have been replaced. */
import type { Scenario } from "../simulation.ts";
import { Fleet } from "./fleet.ts";
import { createFleetScenario } from "./scenario.ts";

export const successors: Scenario = {
  ...createFleetScenario(3, 0),
  async script(sim) {
    const fleet = new Fleet(sim, false);
    await fleet.add(3);
    const founders = fleet.working;
    for (const node of founders) {
      await fleet.waitFor(60_000, () => fleet.findQuorumRisk());
      await fleet.sleep(2_000);
      fleet.lose(node, "switched off");
      await fleet.add(1);
    }
    await fleet.bringBack(founders[0]!);
  },
};
