import { afterAll, beforeAll, describe, it } from "vitest";
import { BuildCrashes, GuestCrashes, PHASES } from "./crash-moments.ts";

/** Kills for each phase. */
const KILLS = 10;

describe("kill -9 of a daemon that is building", () => {
  let crashes: BuildCrashes;
  beforeAll(async () => void (crashes = await BuildCrashes.start()));
  afterAll(() => crashes.remove());

  it.for(PHASES)("leaves nothing and ends the job at several moments in $phase", (phase) =>
    crashes.killIn(phase, KILLS),
  );
});

describe("kill -9 of a daemon with guests", () => {
  let crashes: GuestCrashes;
  beforeAll(async () => void (crashes = await GuestCrashes.start()));
  afterAll(() => crashes.remove());

  // Runs first, because the host is tried only once.
  it("leaves no guest of a trial boot, at several moments", () => crashes.killInTrial(KILLS));

  it("leaves no guest and ends the job, at several moments of SNAPSHOTTING", () =>
    crashes.killInSnapshotting(KILLS));

  it("leaves no unknown guest or folder, at several moments of a sandbox's restore", () =>
    crashes.killInRestore(KILLS));
});
