/** The options that set a project's network rules and rate ceilings, and `project policy`, which shows them. */
import type { Command } from "commander";
import { formatLimits, formatNetworkRules, toCeilings } from "../../domain/core.ts";
import type { ChangeProjectRequest, ProjectPolicy } from "../../domain/index.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { positive } from "../kit/create-options.ts";
import { orWord } from "../kit/quantities.ts";
import { json, lines } from "../kit/table.ts";
import { bytesPerSecond } from "../sandboxes/sandbox-limits.ts";
import { addRuleFlags, toNetworkChange, type NetworkFlags } from "../sandboxes/sandbox-network.ts";
import type { Output } from "../../client/api/plain-text.ts";

const NONE = "none";
type Ceiling = number | typeof NONE | undefined;

export interface PolicyFlags extends Pick<
  NetworkFlags,
  "allowOut" | "denyOut" | "allowInternetAccess" | "removeRule"
> {
  readonly openNetwork?: boolean;
  readonly maxDiskRate?: Ceiling;
  readonly maxDiskIops?: Ceiling;
  readonly maxNetworkRate?: Ceiling;
}

export const withPolicyOptions = (command: Command): Command =>
  addRuleFlags(command)
    .option("--open-network", "first remove all network rules")
    .option(
      "--max-disk-rate <size>",
      "most bytes that each guest reads and writes in a second: 20MiB, or none; a bare number is bytes",
      orWord(bytesPerSecond, NONE, NONE),
    )
    .option(
      "--max-disk-iops <number>",
      "most read and write requests of each guest in a second, or none",
      orWord(positive, NONE, NONE),
    )
    .option(
      "--max-network-rate <size>",
      "most bytes of each guest in a second, in each direction: 5MiB, or none; a bare number is bytes",
      orWord(bytesPerSecond, NONE, NONE),
    );

const toField = (ceiling: Ceiling) => (ceiling === NONE ? null : ceiling);

export function toPolicyRequest(
  flags: PolicyFlags,
): Pick<ChangeProjectRequest, keyof ProjectPolicy> {
  return {
    network: toNetworkChange({ ...flags, open: flags.openNetwork }),
    max_disk_bytes_per_s: toField(flags.maxDiskRate),
    max_disk_iops: toField(flags.maxDiskIops),
    max_network_bytes_per_s: toField(flags.maxNetworkRate),
  };
}

export const policyText = (policy: ProjectPolicy): Output =>
  lines([
    ["network", formatNetworkRules(policy.network ?? {}) || "no rules"],
    ["ceilings", formatLimits(toCeilings(policy)) || NONE],
  ]);

export function registerPolicy(group: Command, context: CliContext): void {
  withJson(group.command("policy"))
    .description("show a project's network rules and rate ceilings")
    .argument("<name>", "its name, as `project list` shows it")
    .action(async (name: string, flags: { json?: boolean }, command: Command) =>
      context.withClient(command, async (client) => {
        const project = await client.call("GET /v1/projects/{name}", { params: { name } });
        context.io.out(flags.json === true ? json(project) : policyText(project));
      }),
    );
}
