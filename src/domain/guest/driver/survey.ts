/** Joins a driver's lists of sandboxes. */
import type { DriverSandbox, RuntimeDriver, Sighting, SurveyScope } from "./runtime-driver.ts";

export async function surveyDriver(
  driver: Pick<RuntimeDriver, "list" | "paused" | "ended">,
  wanted: SurveyScope = { paused: true, ended: true },
): Promise<Map<string, Sighting>> {
  // This list comes first, because it repairs what a crash has interrupted.
  const running = await driver.list();
  const ended = wanted.ended ? await driver.ended() : [];
  const paused = wanted.paused ? await driver.paused() : [];
  const entries = (kind: Sighting["kind"], list: readonly DriverSandbox[]) =>
    list.map((found) => [found.sandboxId, { kind, found }] as const);
  return new Map([
    ...entries("ended", ended),
    ...entries("paused", paused),
    ...entries("running", running),
  ]);
}

/** The note of a sandbox after `RuntimeDriver.setFrozen`. */
export const FROZEN_NOTE =
  "its guest could not be saved, and is frozen in memory while its project is suspended";
