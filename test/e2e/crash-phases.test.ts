import { afterAll, beforeAll, describe, it, onTestFinished } from "vitest";
import { BuildCrashes, GuestCrashes, PHASES } from "./crash-moments.ts";

/** Kills for each phase. */
const KILLS = 3;

describe("kill -9 of a daemon that is building", () => {
  let crashes: BuildCrashes;
  beforeAll(async () => void (crashes = await BuildCrashes.start()));
  afterAll(() => crashes.remove());

  it.for(PHASES)("leaves nothing and ends the job at several moments in $phase", (phase) =>
    crashes.killIn(phase, KILLS),
  );
});

it("kill -9 of a daemon leaves no guest of a trial boot, of SNAPSHOTTING or of a restore", async () => {
  const crashes = await GuestCrashes.start();
  onTestFinished(() => crashes.remove());
  // The host is tried only at the daemon's first start.
  await crashes.killInTrial(KILLS);
  await crashes.killInSnapshotting(KILLS);
  await crashes.killInRestore(KILLS);
});
