/** When the trial boot that chooses the accelerator is remembered, and when it is repeated. */
import { mkdtempSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { guestAssets, openDriver } from "../../support/guest.ts";

const work = mkdtempSync(join(tmpdir(), "tc-trial-"));
afterAll(() => rmSync(work, { recursive: true }));
beforeAll(() => guestAssets());

describe("the choice of a driver", () => {
  test("tries the accelerator once per boot of the host", async () => {
    const dir = join(work, "trial");
    // A host whose KVM opens but boots no guest would try again at each start.
    const options = { requested: "auto", ownTrial: true, kvmDevice: join(work, "no-kvm") } as const;
    const first = await openDriver(dir, options);
    expect(first.driver.name).toBe("qemu");
    const found = await first.driver.probe();
    expect(found.available).toBe(true);
    const remembered = readFileSync(join(dir, "qemu-trial.json"), "utf8");
    expect(JSON.parse(remembered)).toMatchObject({ accelerator: found.accelerator });
    expect(first.detail()).toContain(String(found.accelerator));
    await first.driver.close({ keepSandboxes: false });

    const { mtimeMs } = statSync(join(dir, "qemu-trial.json"));
    const second = await openDriver(dir, options);
    expect(await second.driver.probe()).toEqual(found);
    expect(statSync(join(dir, "qemu-trial.json")).mtimeMs).toBe(mtimeMs);
    await second.driver.close({ keepSandboxes: false });

    const stale = { ...(JSON.parse(remembered) as object), key: "another boot" };
    writeFileSync(join(dir, "qemu-trial.json"), JSON.stringify(stale));
    const third = await openDriver(dir, options);
    // Closing the driver during its trial ends the trial.
    await third.driver.close({ keepSandboxes: false });
    expect(readdirSync(join(dir, "work"))).toEqual([]);
  });
});

test("a trial is repeated at the next start if its result is damaged, or KVM had failed", async () => {
  const dir = mkdtempSync(join(work, "again-"));
  const path = join(dir, "qemu-trial.json");
  const startWith = async (stored: string) => {
    writeFileSync(path, stored);
    const { driver } = await openDriver(dir, { ownTrial: true, kvmDevice: join(work, "no-kvm") });
    expect(await driver.probe()).toMatchObject({ available: true });
    await driver.close({ keepSandboxes: false });
    return JSON.parse(readFileSync(path, "utf8")) as object;
  };
  // A power failure can leave the file empty.
  const result = await startWith("");
  expect(await startWith(JSON.stringify({ ...result, kvm_failed: true }))).toEqual(result);
});

test("KVM is tried again as soon as this host's access to it changes", async () => {
  const dir = join(work, "access");
  // QEMU itself uses the real device, which the test does not need.
  const kvmDevice = join(work, "kvm");
  const { driver, detail } = await openDriver(dir, { kvmDevice, ownTrial: true });
  await driver.probe();
  expect(detail()).toContain("/dev/kvm does not exist");
  writeFileSync(kvmDevice, "");
  await driver.probe();
  expect(detail()).not.toContain("/dev/kvm does not exist");
  rmSync(kvmDevice);
  await driver.probe();
  expect(detail()).toContain("/dev/kvm does not exist");
  await driver.close({ keepSandboxes: false });
});

describe("a host on which KVM has worked", () => {
  const missing = { ownTrial: true, kvmDevice: join(work, "no-kvm") } as const;
  const waiting = { available: false, detail: expect.stringContaining("waiting for KVM") };

  /** Has the result that 0.3.0 has stored before a reboot. */
  async function prepareHost() {
    const dir = mkdtempSync(join(work, "worked-"));
    const path = join(dir, "qemu-trial.json");
    await (await openDriver(dir)).driver.close({ keepSandboxes: false });
    const { cpu, tsc_khz, key } = JSON.parse(readFileSync(path, "utf8")) as Record<string, unknown>;
    const text = JSON.stringify({
      key: `${String(key)} before`,
      accelerator: "kvm",
      detail: "",
      cpu,
      tsc_khz,
    });
    writeFileSync(path, text);
    return { dir, isUnchanged: () => readFileSync(path, "utf8") === text };
  }

  test("waits without the device, and emulates only after the setting has said so", async () => {
    const { dir, isUnchanged } = await prepareHost();
    const { driver, failure } = await openDriver(dir, missing);
    expect(await driver.probe()).toEqual(waiting);
    expect(failure?.()).toMatch(
      /^waiting for KVM, which has worked here: \/dev\/kvm does not exist/,
    );
    expect(await driver.versions()).toMatchObject({
      extra: { accelerator: "kvm", cpu_features: expect.any(String) },
      guest_support: { waits_for_kvm: true },
    });
    await driver.close({ keepSandboxes: false });
    expect(isUnchanged()).toBe(true);

    for (const accelerator of ["emulation", "auto"] as const) {
      const next = await openDriver(dir, { ...missing, accelerator });
      expect(await next.driver.probe()).toMatchObject({ available: true, accelerator: "tcg" });
      await next.driver.close({ keepSandboxes: false });
    }
  });

  test("waits after a trial that was too slow, and tries again", async () => {
    const { dir, isUnchanged } = await prepareHost();
    const kvmDevice = join(dir, "kvm");
    writeFileSync(kvmDevice, "");
    const { driver, watchTrials } = await openDriver(dir, {
      ownTrial: true,
      kvmDevice,
      trialMs: 1,
    });
    let trials = 0;
    watchTrials?.(() => trials++);
    await expect
      .poll(async () => {
        expect(await driver.probe()).toEqual(waiting);
        return trials;
      })
      .toBeGreaterThan(1);
    await driver.close({ keepSandboxes: false });
    expect(isUnchanged()).toBe(true);
  });
});
