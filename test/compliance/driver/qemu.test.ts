/** The drivers' suite over real guests under QEMU. */
import { describe } from "vitest";
import { DRIVER_CAPABILITIES, type DriverSandbox } from "../../../src/domain/index.ts";
import { bootGuests, shareGuests } from "../../integration/runtime/guests.ts";
import { createDisks } from "../../support/disks.ts";
import { fetchState, webGuest } from "../../support/guest.ts";
import { describeDriver } from "./suite.ts";

describe.each([
  ["amd64", () => shareGuests()],
  ["arm64", () => bootGuests(webGuest({ architecture: "arm64" }))],
])("%s", (_name, open) => {
  const on = Object.assign(open(), {
    note: async (sandbox: DriverSandbox, word?: string) => (await fetchState(sandbox, word)).note,
    async createVolume(path: string) {
      await createDisks().images.make(path, 64 * 1_048_576);
    },
  });

  describeDriver(on, { capabilities: DRIVER_CAPABILITIES, hasAgent: true, hasFolders: true });
});
