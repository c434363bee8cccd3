/** Real guests whose boot hangs, has no timer, or is only slow. */
import { mkdtempSync, readFileSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, test, vi } from "vitest";
import { realClock } from "../../../src/system/clock.ts";
import { TIMER_MARK } from "../../../src/runtime/guest/guest-init.ts";
import { MICROVM } from "../../../src/runtime/qemu/machines/microvm.ts";
import { measureTscKhz } from "../../../src/runtime/qemu/host/tsc-frequency.ts";
import { MAX_BOOTS } from "../../../src/runtime/vm/guests/boot-retry.ts";
import type { Clock, GuestSpec, RuntimeDriver } from "../../../src/domain/index.ts";
import { processesBelow, waitFor } from "../../support/daemon.ts";
import { guestAssets, makeGuestRootfs, openDriver, webGuest } from "../../support/guest.ts";
import { recordingLog } from "../../support/source-ports.ts";
import { scaled } from "../../support/time-scale.ts";

/** A boot counts as hung after this time, instead of the product's STALL_MS. */
const SHORT_STALL_MS = scaled(6_000);

vi.mock(import("../../../src/runtime/vm/guests/boot-progress.ts"), async (importOriginal) => {
  const real = await importOriginal();
  const awaitStall: typeof real.awaitStall = (watch, awaitsImage) =>
    real.awaitStall({ ...watch, limitMs: SHORT_STALL_MS }, awaitsImage);
  return { ...real, awaitStall };
});

/** The kernel finds no init script, and sleeps until a root disk appears. */
const SLEEPS = ["rdinit=/missing", "root=/dev/missing", "rootwait"];
/** The kernel finds no root disk, panics, and then loops. */
const LOOPS = ["rdinit=/missing", "panic=0"];

const work = mkdtempSync(join(tmpdir(), "tc-boots-"));
const templatesDir = join(work, "data/templates");
const usualParameters = MICROVM.kernelParameters("tcg");
let driver: RuntimeDriver;
let rootfsPath: string;

beforeAll(async () => {
  await guestAssets();
  rootfsPath = makeGuestRootfs(work);
  // Only emulated kernels measure their timer.
  const options = { ownTrial: true, kvmDevice: join(work, "no-kvm") };
  ({ driver } = await openDriver(join(work, "data"), options));
  await driver.probe();
});
afterEach(() => void vi.restoreAllMocks());
afterAll(async () => {
  await driver.close({ keepSandboxes: false });
  rmSync(work, { recursive: true });
});

/** Adds kernel parameters to the next boots. */
function spoilBoots(parameters: readonly string[], count = 1) {
  const spy = vi.spyOn(MICROVM, "kernelParameters");
  for (let boot = 0; boot < count; boot++)
    spy.mockReturnValueOnce([...usualParameters, ...parameters]);
  return spy;
}

/** No base snapshot has this size, so each template boots a kernel. */
const BOOTED_MIB = 136;

function makeTemplate(templateId: string, given: GuestSpec, usesBase = false) {
  const guest = usesBase ? given : { ...given, memoryMib: BOOTED_MIB };
  const lines: string[] = [];
  const note = (line: string) => void lines.push(line);
  const input = { templateId, guest, rootfsPath, usesBase, dir: join(templatesDir, templateId) };
  return { lines, made: driver.makeSnapshot(input, { onLog: note, onStep: note }) };
}

const serveAfter = (script: string) =>
  webGuest({ command: ["sh", "-c"], args: [`${script}; exec httpd -f -p 80 -h /srv`] });

test("a guest with two processors and no timer reports that, and its command runs once", async () => {
  spoilBoots(["nolapic_timer"]);
  const { lines, made } = makeTemplate("timer", { ...serveAfter("echo ran"), cpuMillis: 2_000 });
  await made;
  expect(lines).toContain(TIMER_MARK);
  expect(lines.join("\n")).toContain("booting again: the guest's timer is wrong (boot 1 of 4)");
  expect(lines.filter((line) => line === "ran")).toHaveLength(1);
});

test("the boot of a base snapshot is repeated if its kernel hangs in a loop", async () => {
  const boots = spoilBoots(LOOPS);
  const { timings } = await makeTemplate("base", webGuest({ probe: undefined }), true).made;
  expect(timings).toHaveProperty("base_ms");
  expect(boots.mock.calls.length).toBeGreaterThan(1);
});

test("the replay of a journal is repeated if its guest hangs", async () => {
  const snapshot = await makeTemplate("replay", webGuest()).made;
  const boots = spoilBoots(SLEEPS);
  const { rootfs } = await driver.flattenSnapshot({ snapshot, to: join(work, "flat.ext4") });
  expect(rootfs.digest).toMatch(/^sha256:/);
  expect(boots.mock.calls.length).toBeGreaterThan(1);
});

test("a measurement of the counter is repeated if its QEMU stands still", async () => {
  const stateDir = join(work, "trial");
  const stopQemu = async () => {
    for (const pid of await processesBelow(stateDir)) process.kill(pid, "SIGSTOP");
  };
  let stopped: Promise<void> | undefined;
  const sleep: Clock["sleep"] = (...args) =>
    (stopped ??= stopQemu()).then(() => realClock.sleep(...args));
  const steps: string[] = [];
  const khz = await measureTscKhz({
    program: "qemu-system-x86_64",
    stateDir,
    clock: { ...realClock, sleep },
    log: recordingLog(),
    signal: new AbortController().signal,
    onStep: (step) => void steps.push(step),
  });
  expect(steps).toEqual([expect.stringContaining("no progress")]);
  const stored = JSON.parse(readFileSync(join(work, "data/qemu-trial.json"), "utf8")) as {
    tsc_khz: number;
  };
  expect(Math.abs(khz / stored.tsc_khz - 1)).toBeLessThan(0.011);
});

test("after the last boot, the error has the kernel's last lines, and nothing is left", async () => {
  const boots = spoilBoots(SLEEPS, MAX_BOOTS);
  await expect(makeTemplate("hangs", webGuest()).made).rejects.toMatchObject({
    code: "guest_boot_failed",
    message: expect.stringMatching(
      /no progress for 30 s \(boot 4 of 4\).*Waiting for root device/,
    ) as string,
  });
  expect(boots).toHaveBeenCalledTimes(MAX_BOOTS);
  expect(await processesBelow(templatesDir)).toEqual([]);
  expect(readdirSync(templatesDir).filter((name) => name.startsWith("hangs"))).toEqual([]);
});

test("a guest that hardly gets a processor, and whose command is slow, does not count as hung", async () => {
  const slowMs = SHORT_STALL_MS + 3_000;
  const { lines, made } = makeTemplate("slow", serveAfter(`echo ran; sleep ${slowMs / 1_000}`));
  const signalGuest = async (signal: NodeJS.Signals) => {
    for (const pid of await processesBelow(templatesDir)) process.kill(pid, signal);
  };
  await waitFor("QEMU", async () => (await processesBelow(templatesDir)).length > 0);
  for (const until = performance.now() + slowMs; performance.now() < until;) {
    await realClock.sleep(100);
    await signalGuest("SIGSTOP");
    await realClock.sleep(SHORT_STALL_MS / 15);
    await signalGuest("SIGCONT");
  }
  await made;
  expect(lines.join("\n")).not.toContain("no progress");
  expect(lines.filter((line) => line === "ran")).toHaveLength(1);
});
