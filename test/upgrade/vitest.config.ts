import { defineConfig } from "vitest/config";
import { RELEASES, type Release } from "../../scripts/lib/released.mjs";
import { scaled } from "../support/time-scale.ts";

/** Lists the folders whose tests apply to the release. */
const listFolders = (release: Release): string[] => [
  // Only the previous release may share a cluster with this one.
  release === RELEASES.at(-1) ? "previous" : "older",
  `only-${release}`,
  ...RELEASES.slice(0, RELEASES.indexOf(release) + 1).map((first) => `since-${first}`),
];

export default defineConfig({
  test: {
    maxWorkers: 1,
    globalSetup: "test/harness/setup-run.ts",
    setupFiles: ["test/harness/setup-file.ts"],
    testTimeout: scaled(1_800_000),
    hookTimeout: scaled(900_000),
    expect: { poll: { timeout: scaled(120_000), interval: 250 } },
    projects: RELEASES.map((release) => ({
      extends: true,
      test: {
        name: release,
        include: listFolders(release).map((folder) => `test/upgrade/${folder}/*.upgrade.ts`),
        provide: { release },
      },
    })),
  },
});
