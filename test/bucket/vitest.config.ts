import { defineConfig } from "vitest/config";
import { scaled } from "../support/time-scale.ts";

/** For `npm run test:bucket`. The server has fixed ports, so files take turns. */
export default defineConfig({
  test: {
    include: ["test/bucket/*.bucket.ts"],
    maxWorkers: 1,
    globalSetup: "test/harness/setup-run.ts",
    setupFiles: ["test/harness/setup-file.ts"],
    testTimeout: scaled(300_000),
    hookTimeout: scaled(300_000),
    expect: { poll: { timeout: scaled(60_000), interval: 250 } },
  },
});
