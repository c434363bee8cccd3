/** The CPU that guests see, which a snapshot's memory depends on. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { acceptsCpu, queryHostCpu } from "../../../src/runtime/qemu/host/host-cpu.ts";
import type { Clock } from "../../../src/domain/index.ts";
import { realClock } from "../../support/real-clock.ts";

const work = mkdtempSync(join(tmpdir(), "tc-cpu-"));
afterAll(() => rmSync(work, { recursive: true }));

describe("the CPU of guests", () => {
  const deps = { program: "qemu-system-x86_64", accelerator: "tcg", clock: realClock } as const;
  const ask = (cpu: string) => queryHostCpu({ ...deps, cpu, stateDir: join(work, "cpu") });

  test("is described by its model and features, equally each time", async () => {
    const [first, again, other] = await Promise.all([
      ask("max"),
      ask("max"),
      ask("Skylake-Server-v1"),
    ]);
    expect(first.digest).toMatch(/^max [0-9a-f]{16}$/);
    expect(again).toEqual(first);
    expect(first.address_bits).toBe(40);
    expect(first.nested).toEqual(expect.arrayContaining(["svm", "npt"]));
    expect(first.models.join()).toMatch(/Westmere-v1.*Nehalem-v1.*qemu64-v1/);
    expect(other.identity).toBe("GenuineIntel/6/85/4/13/2147483656");
    expect(other.missing).toContain("avx512f");
    expect([...other.features, ...other.offered]).not.toContain("avx512f");
    await expect(ask("none")).rejects.toMatchObject({ code: "driver_unavailable" });
  });

  test.each([
    ["qemu64,avx512f=on", true],
    ["qemu64,avx512f=on,enforce=on", false],
  ])("%s is accepted by QEMU: %s", async (cpu, isAccepted) => {
    expect(await acceptsCpu({ ...deps, cpu, stateDir: join(work, "cpu") })).toBe(isAccepted);
  });

  test("is not taken for refused when QEMU is slow, or ends for another reason", async () => {
    const own = { ...deps, cpu: "qemu64,enforce=on", stateDir: join(work, "cpu") };
    const hasty: Clock = { ...realClock, after: (_ms, callback) => realClock.after(0, callback) };
    await expect(acceptsCpu({ ...own, clock: hasty })).rejects.toThrow("did not respond");
    await expect(acceptsCpu({ ...own, cpu: "none" })).rejects.toThrow(/QEMU ended.*none/);
  });
});
