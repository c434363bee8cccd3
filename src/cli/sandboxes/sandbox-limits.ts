/** Flags for a sandbox's hard limits. */
import type { Command } from "commander";
import { QUANTITIES } from "../../domain/core.ts";
import type { SandboxLimits } from "../../domain/index.ts";
import { positive } from "../kit/create-options.ts";
import { toParser } from "../kit/quantities.ts";

export interface LimitFlags {
  readonly cpuLimit?: number;
  readonly diskRate?: number;
  readonly diskIops?: number;
  readonly networkRate?: number;
}

export const bytesPerSecond = toParser(QUANTITIES.bytesPerSecond);

export const addLimitFlags = (command: Command): Command =>
  command
    .option("--cpu-limit <millicores>", "most processor time; 1000 is one processor", positive)
    .option(
      "--disk-rate <size>",
      "most bytes read and written in a second: 20MiB; a bare number is bytes",
      bytesPerSecond,
    )
    .option("--disk-iops <number>", "most read and write requests in a second", positive)
    .option(
      "--network-rate <size>",
      "most bytes in a second, in each direction: 5MiB; a bare number is bytes",
      bytesPerSecond,
    );

/** Undefined without any of the flags. */
export function toLimits(flags: LimitFlags): SandboxLimits | undefined {
  const limits = {
    cpu_millis: flags.cpuLimit,
    disk_bytes_per_s: flags.diskRate,
    disk_iops: flags.diskIops,
    network_bytes_per_s: flags.networkRate,
  };
  return Object.values(limits).some((value) => value !== undefined) ? limits : undefined;
}
