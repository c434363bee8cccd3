/** `sandbox network`: shows or changes the rules for what a running sandbox may reach. */
import type { Command } from "commander";
import { parseLink } from "../../client/sandboxes/docker-values.ts";
import { AppError, formatNetworkRules, formatNoWayOut } from "../../domain/core.ts";
import type { NetworkChange, SandboxInfo } from "../../domain/index.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import { json, lines } from "../kit/table.ts";
import type { Output } from "../../client/api/plain-text.ts";

export interface NetworkFlags {
  network?: string[];
  networkAlias?: string[];
  link?: string[];
  nameServer?: true;
  allowInternetAccess?: boolean;
  allowOut?: string[];
  denyOut?: string[];
  removeRule?: string[];
  open?: boolean;
}
interface Flags extends NetworkFlags {
  json?: boolean;
}

/** The options that change the rules of a sandbox or a project. */
export const addRuleFlags = (command: Command): Command =>
  command
    .option(
      "--allow-out <rule>",
      "address, network or domain that may be reached; without --deny-out, all else is denied (repeat)",
      collect,
    )
    .option("--deny-out <rule>", "address or network to deny as well (repeat)", collect)
    .option("--allow-internet-access", "lift the denial of everything, and keep other denials")
    .option("--no-allow-internet-access", "deny everything that --allow-out does not name")
    .option("--remove-rule <rule>", "allowed or denied entry to remove (repeat)", collect);

export const addNetworkFlags = (command: Command): Command =>
  addRuleFlags(command).option(
    "--open",
    "first remove all network rules; the role use keeps those of the template",
  );

export function registerNetwork(group: Command, context: CliContext): void {
  addNetworkFlags(withJson(group.command("network")))
    .description("show or change what a sandbox may reach; an option changes only what it names")
    .argument("<sandbox>", "sandbox id")
    .action(async (id: string, flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const body = toNetworkChange(flags);
        const sandbox = await (body === undefined
          ? client.call("GET /v1/sandboxes/{id}", { params: { id } })
          : client.call("PUT /v1/sandboxes/{id}/network", { params: { id }, body }));
        context.io.out(flags.json === true ? json(sandbox) : networkText(sandbox));
      }),
    );
}

/** Undefined without a private network. */
export function toNetworks(flags: NetworkFlags) {
  const { network = [], networkAlias: aliases, nameServer: name_server } = flags;
  const links = flags.link?.map(parseLink);
  if (network.includes("host"))
    throw new AppError("invalid_request", "a sandbox cannot have the host's network");
  const names = network.filter((name) => !["none", "bridge", "default"].includes(name));
  if (names.length > 0) return names.map((name) => ({ name, aliases, links, name_server }));
  const flag =
    (aliases && "--network-alias") ?? (links && "--link") ?? (name_server && "--name-server");
  if (flag === undefined) return undefined;
  throw new AppError("invalid_request", `${flag} needs --network NAME`);
}

/** Undefined when no flag gives a rule. */
export function toNetworkChange(flags: NetworkFlags): NetworkChange | undefined {
  if (flags.network?.includes("none") === true) {
    const flag = flags.allowOut
      ? "--allow-out"
      : flags.allowInternetAccess && "--allow-internet-access";
    if (!flag) return { allow_internet_access: false };
    throw new AppError("invalid_request", `--network none allows nothing: leave out ${flag}`);
  }
  const change = {
    allow_internet_access: flags.allowInternetAccess,
    allow_out: flags.allowOut,
    deny_out: flags.denyOut,
    remove: flags.removeRule,
    replace: flags.open,
  };
  return Object.values(change).some((value) => value !== undefined) ? change : undefined;
}

/** Rows about a sandbox's network; empty without rules. */
export const networkRows = ({
  network,
  inherited_network = [],
  project_policy,
  suspended_network,
  warning,
}: SandboxInfo): [string, string | undefined][] => [
  ["allow_out", network?.allow_out?.join(", ")],
  [
    "deny_out",
    network?.allow_internet_access === false ? "everything else" : network?.deny_out?.join(", "),
  ],
  ["inherited", inherited_network.map(formatNetworkRules).join("; ")],
  ["project_rules", formatNetworkRules(project_policy?.network ?? {})],
  ["way_out", formatNoWayOut(suspended_network)],
  ["warning", warning],
];

const networkText = (sandbox: SandboxInfo): Output => {
  const rows = networkRows(sandbox);
  const hasRules = rows.some(([, value]) => value !== undefined && value !== "");
  return lines([
    ["sandbox_id", sandbox.sandbox_id],
    ...(hasRules ? rows : [["rules", "none"] as const]),
  ]);
};
