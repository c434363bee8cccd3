/** Lists the sandboxes that the driver finds on the host. */
import { surveyDriver, type Sighting, type SurveyScope } from "../../../../domain/index.ts";
import type { SandboxContext } from "../context.ts";

/** Like `surveyDriver`, but cheap for a driver whose sandboxes have not changed. */
export function surveyHost(
  { driver, sightings }: SandboxContext,
  scope: SurveyScope = { paused: true, ended: true },
): Promise<ReadonlyMap<string, Sighting>> {
  const take = driver.takeSurveyChanges?.bind(driver);
  if (take === undefined) return surveyDriver(driver, scope);
  return sightings.read(({ isFull }) => take({ ...scope, isFull }));
}
