/**
 * Measures the frequency of emulated amd64 guests' time stamp counter. A kernel's own measurement
 * fails if the host suspends QEMU for a moment. Here, a tiny firmware reports the counter on
 * request, and the host compares that with its clock, so a delay only spoils a single sample.
 */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import type { Clock } from "../../../domain/index.ts";
import { retryBoot, type BootRetryDeps } from "../../vm/guests/boot-retry.ts";
import { readConsole } from "../../vm/guests/console.ts";
import { VM_FILES, machineArguments } from "../command.ts";
import { withQemuLog } from "../machine.ts";
import { MICROVM } from "../machines/microvm.ts";
import { withTrialVm, type TrialVmDeps } from "./trial-vm.ts";

/** The largest relative error: at first, and once the measurement has taken `PRECISE_MS`. */
const MAX_ERROR = { precise: 0.000_2, late: 0.005 };
const PRECISE_MS = 3_000;
const SAMPLE_PAUSE_MS = 10;

/**
 * Responds to each byte on the serial port with a line: the counter's 16 hexadecimal digits, as the
 * letters A to P. Runs in real mode.
 */
const PROGRAM = [
  "bafd03", //     start: mov dx, 0x3fd (line status)
  "ec", //         poll:  in al, dx
  "a801", //              test al, 1
  "74fb", //              jz poll
  "0f31", //              rdtsc
  "6689c6", //            mov esi, eax
  "6689d3", //            mov ebx, edx
  "baf803", //            mov dx, 0x3f8 (data)
  "ec", //                in al, dx
  "b91000", //            mov cx, 16
  "660fa4d804", // digit: shld eax, ebx, 4
  "660fa4f304", //        shld ebx, esi, 4
  "66c1e604", //          shl esi, 4
  "240f", //              and al, 15
  "0441", //              add al, 'A'
  "ee", //                out dx, al
  "e2eb", //              loop digit
  "b00a", //              mov al, '\n'
  "ee", //                out dx, al
  "ebcf", //              jmp start
].join("");

function makeFirmware(): Buffer {
  const firmware = Buffer.alloc(65_536);
  firmware.write(PROGRAM, 0xff80, "hex");
  // The processor begins here, with a jump to the program.
  firmware.write("eb8e", 0xfff0, "hex");
  return firmware;
}

const parseCounter = (line: string): bigint =>
  Buffer.from(line).reduce((value, letter) => value * 16n + BigInt(letter - 0x41), 0n);

interface Sample {
  readonly ticks: bigint;
  readonly atMs: number;
  /** Half of the round trip. */
  readonly errorMs: number;
}

async function compareClocks(console: Duplex, clock: Clock): Promise<number> {
  let onLine: ((line: string) => void) | undefined;
  readConsole(console, (line) => onLine?.(line));
  const takeSample = async (): Promise<Sample> => {
    const sentMs = clock.monotonic();
    console.write("?");
    const line = await new Promise<string>((resolve) => (onLine = resolve));
    const errorMs = (clock.monotonic() - sentMs) / 2;
    return { ticks: parseCounter(line), atMs: sentMs + errorMs, errorMs };
  };
  const samples = [await takeSample()];
  const lateMs = clock.monotonic() + PRECISE_MS;
  let best = { khz: 0, error: Infinity };
  while (best.error > (clock.monotonic() < lateMs ? MAX_ERROR.precise : MAX_ERROR.late)) {
    await clock.sleep(SAMPLE_PAUSE_MS);
    const sample = await takeSample();
    for (const earlier of samples) {
      const spanMs = sample.atMs - earlier.atMs;
      const error = (sample.errorMs + earlier.errorMs) / spanMs;
      if (error < best.error) best = { khz: Number(sample.ticks - earlier.ticks) / spanMs, error };
    }
    samples.push(sample);
  }
  return Math.round(best.khz);
}

/** @throws AppError guest_boot_failed; the signal's reason */
export function measureTscKhz(deps: TrialVmDeps & BootRetryDeps): Promise<number> {
  const { firmware } = VM_FILES;
  const machine = {
    args: [...machineArguments(MICROVM, "tcg", "max"), "-m", "16M", "-bios", firmware],
    access: { read: [firmware] },
    prepare: (dir: string) => writeFile(join(dir, firmware), makeFirmware(), { mode: 0o600 }),
  };
  return retryBoot(deps, (attempt) =>
    withTrialVm(deps, machine, async (vm, dir) => {
      const measured = Promise.race([compareClocks(vm.console, deps.clock), vm.exited]);
      const khz = await attempt.watch(vm, measured);
      if (typeof khz === "number") return khz;
      throw await withQemuLog("guest_boot_failed", dir, "QEMU ended in a trial", undefined);
    }),
  );
}
