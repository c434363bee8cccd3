/** The drivers' suite over real guests under QEMU. */
import { DRIVER_CAPABILITIES, type DriverSandbox } from "../../../src/domain/index.ts";
import { shareGuests } from "../../integration/runtime/guests.ts";
import { createDisks } from "../../support/disks.ts";
import { fetchState } from "../../support/guest.ts";
import { describeDriver } from "./suite.ts";

const on = Object.assign(shareGuests(), {
  note: async (sandbox: DriverSandbox, word?: string) => (await fetchState(sandbox, word)).note,
  async createVolume(path: string) {
    await createDisks().images.make(path, 64 * 1_048_576);
  },
});

describeDriver(on, { capabilities: DRIVER_CAPABILITIES, hasAgent: true, hasFolders: true });
