/** The options that set a project's limits, and `project quota`, which shows their use. */
import { InvalidArgumentError, type Command } from "commander";
import { QUANTITIES, durationText, formatBytes } from "../../domain/core.ts";
import type { Quota, QuotaStatus } from "../../domain/index.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { orWord, toParser, wholeSeconds } from "../kit/quantities.ts";
import { json, table } from "../kit/table.ts";
import type { Output } from "../../client/api/plain-text.ts";

const MIB = 1024 ** 2;
const NONE = "none";

function wholeNumber(text: string): number {
  if (/^\d{1,9}$/.test(text)) return Number(text);
  throw new InvalidArgumentError("must be a whole number.");
}

interface LimitOption {
  readonly field: keyof Quota;
  readonly flags: string;
  readonly help: string;
  readonly parse: (text: string) => number;
  readonly format: (value: number) => string;
  readonly used?: keyof QuotaStatus["used"];
}

/** By the name that commander gives the option's value. */
const OPTIONS = {
  maxSandboxes: {
    field: "max_sandboxes",
    flags: "--max-sandboxes <count>",
    help: "sandboxes that may run at once",
    parse: wholeNumber,
    format: String,
    used: "sandboxes",
  },
  maxMemory: {
    field: "max_memory_mib",
    flags: "--max-memory <size>",
    help: "memory of its running sandboxes together, in MiB or such as 16g",
    parse: toParser(QUANTITIES.memoryQuota),
    format: (mib) => formatBytes(mib * MIB),
    used: "memory_mib",
  },
  maxCpus: {
    field: "max_cpus",
    flags: "--max-cpus <count>",
    help: "processors of its running sandboxes together",
    parse: wholeNumber,
    format: String,
    used: "cpus",
  },
  maxDisk: {
    field: "max_disk_bytes",
    flags: "--max-disk <size>",
    help: "disk for its sandboxes, checkpoints, snapshots, volumes, templates, uploads and builds, in MiB or such as 50g",
    parse: toParser(QUANTITIES.diskQuota),
    format: (bytes) => formatBytes(bytes),
    used: "disk_bytes",
  },
  maxLifetime: {
    field: "max_lifetime_s",
    flags: "--max-lifetime <duration>",
    help: "time that one sandbox may run, over all its resumes",
    parse: wholeSeconds,
    format: durationText,
  },
  maxPaused: {
    field: "max_paused_s",
    flags: "--max-paused <duration>",
    help: "time after which a paused sandbox is deleted",
    parse: wholeSeconds,
    format: durationText,
  },
  maxStartsPerMinute: {
    field: "max_starts_per_minute",
    flags: "--max-starts-per-minute <count>",
    help: "starts, copies and resumes within any minute",
    parse: wholeNumber,
    format: String,
    used: "starts_per_minute",
  },
  maxNetworks: {
    field: "max_networks",
    flags: "--max-networks <count>",
    help: "private networks",
    parse: wholeNumber,
    format: String,
    used: "networks",
  },
} as const satisfies Record<string, LimitOption>;

export type QuotaFlags = { readonly [Name in keyof typeof OPTIONS]?: number | typeof NONE };

export function withQuotaOptions(command: Command): Command {
  for (const { flags, help, parse } of Object.values(OPTIONS)) {
    command.option(flags, `${help}; or ${NONE}`, orWord(parse, NONE, NONE));
  }
  return command;
}

export const toQuota = (flags: QuotaFlags): Quota =>
  Object.fromEntries(
    Object.entries(OPTIONS).map(([name, { field }]) => {
      const value = flags[name as keyof QuotaFlags];
      return [field, value === NONE ? null : value];
    }),
  );

const optionName = ({ flags }: LimitOption): string => flags.replace(/^--| .*/g, "");

/** Lists the limits that are set, such as `max-sandboxes=5,max-paused=7d`. */
export const quotaText = (quota: Quota): string =>
  Object.values<LimitOption>(OPTIONS)
    .flatMap((option) => {
      const limit = quota[option.field] ?? undefined;
      return limit === undefined
        ? []
        : `${optionName(option)}=${option.format(limit).replace(" ", "")}`;
    })
    .join(",");

function statusText({ limits, used, disk }: QuotaStatus): Output {
  const rows = Object.values<LimitOption>(OPTIONS).map((option) => {
    const limit = limits[option.field] ?? undefined;
    const use = option.used && used[option.used];
    return [
      optionName(option),
      limit === undefined ? NONE : option.format(limit),
      use === undefined ? "" : option.format(use),
    ];
  });
  const parts = Object.entries(disk).map(([kind, bytes]) => `${kind} ${formatBytes(bytes)}`);
  return [table(["QUOTA", "LIMIT", "USED"], rows), `disk: ${parts.join(", ")}\n`];
}

export function registerQuota(group: Command, context: CliContext): void {
  const { io } = context;
  withJson(group.command("quota"))
    .description("show a project's limits, and how much of each it uses")
    .argument("<name>", "its name, as `project list` shows it")
    .action(async (name: string, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const status = await client.call("GET /v1/projects/{name}/quota", { params: { name } });
        for (const node of status.unanswered) {
          io.err(`warning: ${node} did not respond, and counts with its last known use\n`);
        }
        io.out(flags.json === true ? json(status) : statusText(status));
      }),
    );
}
