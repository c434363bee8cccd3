/** One crash during a build. `crash-phases.test.ts` has more in each phase, and those with guests. */
import { afterAll, beforeAll, it } from "vitest";
import { BuildCrashes, PHASES } from "./crash-moments.ts";

let crashes: BuildCrashes;
beforeAll(async () => void (crashes = await BuildCrashes.start()));
afterAll(() => crashes.remove());

it.for(PHASES.filter(({ phase }) => phase === "UNPACKING"))(
  "kill -9 of a daemon in $phase leaves nothing, and the job ends",
  (phase) => crashes.killIn(phase, 1),
);
