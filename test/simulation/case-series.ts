/** Runs scenarios that consist of many short simulations, one for each case of each kind. */
import { Simulation, type Outcome, type Scenario } from "./simulation.ts";

export interface Case {
  readonly title: string;
  readonly scenario: Scenario;
}

/**
 * Ends at the first violation.
 * @param only the name of a kind; without it, all kinds run
 * @param listCases continues after each case has run, so later cases can use the steps of the first
 */
export async function simulateCases<Kind>(
  kinds: Readonly<Record<string, Kind>>,
  only: string | undefined,
  seed: number,
  listCases: (kind: Kind, seed: number) => Iterable<Case>,
): Promise<Outcome> {
  const names = Object.keys(kinds);
  let [cases, traceHash] = [0, 0];
  for (const name of only === undefined ? names : [only]) {
    const kind = kinds[name];
    if (kind === undefined) throw new Error(`${name} is not among ${names.join(", ")}`);
    for (const { title, scenario } of listCases(kind, seed)) {
      const outcome = await new Simulation(scenario, seed).run();
      if (outcome.violation !== undefined)
        return { ...outcome, violation: `${name}, ${title}: ${outcome.violation}` };
      cases++;
      traceHash = (traceHash ^ outcome.traceHash) >>> 0;
    }
  }
  return { counts: { cases }, traceHash, trace: [] };
}
