import { defineConfig } from "vitest/config";

/** For `npm run test:bucket`. The server has fixed ports, so files take turns. */
export default defineConfig({
  test: {
    include: ["test/bucket/*.bucket.ts"],
    maxWorkers: 1,
    globalSetup: "test/harness/setup-run.ts",
    setupFiles: ["test/harness/setup-file.ts"],
    testTimeout: 300_000,
    hookTimeout: 300_000,
    expect: { poll: { timeout: 60_000, interval: 250 } },
  },
});
