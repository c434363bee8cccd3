/** The machine with drives for 16 volumes, on both architectures. */
import { describe, expect, test } from "vitest";
import { type DriverVolume, MAX_SANDBOX_VOLUMES } from "../../../src/domain/index.ts";
import { webGuest } from "../../support/guest.ts";
import { bootGuests, shareGuests, shell } from "./guests.ts";
import { prepareVolume, stopSandbox } from "./mounted-volumes.ts";

const NAMES = Array.from({ length: MAX_SANDBOX_VOLUMES }, (_, index) => `v${index + 10}`);

describe.each([
  ["amd64", () => shareGuests()],
  ["arm64", () => bootGuests(webGuest({ architecture: "arm64" }))],
])("%s", (_name, open) => {
  const on = open();
  const sandboxId = "many";

  test("a restart brings 16 volumes, which a sandbox that boots from a snapshot gets too", async () => {
    const { driver, guest } = on;
    const volumes: DriverVolume[] = [];
    for (const name of NAMES) volumes.push(await prepareVolume(on, name, `/v/${name}`));
    await stopSandbox(on, await on.restore(sandboxId));
    await driver.restart!({ sandboxId, guest, volumes });
    await driver.pause({ sandboxId });
    await driver.resume({ sandboxId, guest });
    await shell(driver, sandboxId, "cd /v; for name in *; do echo $name > $name/note; done");
    await driver.remove(sandboxId);

    await driver.restore({
      sandboxId,
      snapshot: on.template,
      guest,
      dir: on.sandboxDir(sandboxId),
      volumes: volumes.toReversed(),
      from: "disk",
    });
    expect(await shell(driver, sandboxId, "cat /v/*/note")).toBe(`${NAMES.join("\n")}\n`);
  });
});
