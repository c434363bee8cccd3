import { defineConfig } from "vitest/config";
import { RELEASES } from "../../scripts/lib/released.mjs";

/** The short form has fewer restarts, and no QEMU guests. */
const isShort = process.env["UPGRADE_SHORT"] === "1";

export default defineConfig({
  test: {
    maxWorkers: 1,
    globalSetup: "test/harness/setup-run.ts",
    setupFiles: ["test/harness/setup-file.ts"],
    testTimeout: 1_800_000,
    hookTimeout: 900_000,
    expect: { poll: { timeout: 120_000, interval: 250 } },
    // Mixed clusters and downgrades are supported only with the previous release.
    projects: RELEASES.map((release) => ({
      extends: true,
      test: {
        name: release,
        include: [
          `test/upgrade/${release === RELEASES.at(-1) ? "previous" : "older"}/*.upgrade.ts`,
        ],
        exclude: isShort ? ["**/*guests.upgrade.ts"] : [],
        provide: { release, isShort },
      },
    })),
  },
});
