import { defineConfig } from "vitest/config";

export default defineConfig({
  test: {
    include: ["test/upgrade/*.upgrade.ts"],
    maxWorkers: 1,
    globalSetup: "test/harness/setup-run.ts",
    setupFiles: ["test/harness/setup-file.ts"],
    testTimeout: 1_800_000,
    hookTimeout: 900_000,
    expect: { poll: { timeout: 120_000, interval: 250 } },
  },
});
