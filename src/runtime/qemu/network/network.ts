/**
 * The network of a VM. Its card and QEMU's user-mode network are ports of two hubs, and a filter
 * process passes the packets between them. So a running VM can get a new filter, and when a filter
 * ends, its VM is cut off. A VM without a filter has both on one hub.
 */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { ALL_TRAFFIC } from "../../../domain/index.ts";
import { findProgram } from "../../../system/programs.ts";
import { formatGuestRules, formatSubnet, formatListeners } from "../../network/filter-rules.ts";
import { formatNameServers, formatResolvers } from "../../network/name-servers.ts";
import type { NetworkPolicy } from "../../vm/hypervisor.ts";

export const FILTER_PROGRAM = findProgram("netfilter");
/** Sockets of a filter in its VM's folder; the first two exist only until QEMU has come. */
const SOCKETS = {
  guest: "net-guest.sock",
  host: "net-host.sock",
  control: "net-control.sock",
} as const;
export const CONTROL_SOCKET = SOCKETS.control;
/** Where QEMU accepts its filters, to ask them for sockets. */
export const REQUESTS_SOCKET = "net-sockets.sock";
const CARD = "card";
/** Joins the hub of the card with the user-mode network. */
export const WIRE = "wire";
/** Rules for a filter that starts with its VM, which removes the file. */
const RULES_FILE = "net-rules";

/** Completes the commands with which a filter starts. */
export const toFirstCommands = (rules: string, subnet: string | undefined): string =>
  `${rules}${formatSubnet(subnet)}${formatNameServers(subnet)}${formatResolvers()}start\n`;

export interface VmNetwork {
  readonly guestPorts: readonly number[];
  /** QEMU asks for no connection, whatever the filter passes. */
  readonly isolated: boolean;
  /**
   * The filter's first commands. Undefined for an isolated VM of the daemon's own, without filter.
   */
  readonly rules: string | undefined;
  /** Absent for the default range, which is also QEMU's. */
  readonly subnet?: string | undefined;
}

/** Writes the filter's commands for what is the guest's own. */
export function formatPolicy(
  { isolated, network, limits, redirectedPorts }: NetworkPolicy,
  subnet: string | undefined,
): string {
  const closed = { allowOut: [], denyOut: [ALL_TRAFFIC] };
  const rules = formatGuestRules(
    network ?? (isolated === true ? closed : undefined),
    redirectedPorts,
    subnet,
  );
  return `${rules}rate ${limits?.network_bytes_per_s ?? 0}\n`;
}

/** A guest's own rules are the filter's work alone, because they may change while it runs. */
export const toVmNetwork = (
  policy: NetworkPolicy,
  nodeRules: string,
  subnet: string | undefined,
): Omit<VmNetwork, "guestPorts"> => ({
  isolated: policy.isolated === true && policy.network === undefined,
  rules: nodeRules + formatPolicy(policy, subnet),
  subnet,
});

/** A filter's ends of the hubs, by the number of the hub. */
export const ENDS = [
  { id: "filter-guest", socket: SOCKETS.guest, fd: 10 },
  { id: "filter-host", socket: SOCKETS.host, fd: 11 },
] as const;
export const hubPort = (id: string): string => `${id}-port`;

export function networkArguments({ guestPorts, isolated, rules, subnet }: VmNetwork): string[] {
  // With port 0 the system picks a free port, and no other process can take it in between.
  const forwards = guestPorts.map((port) => `,hostfwd=tcp:127.0.0.1:0-:${port}`).join("");
  const range = subnet === undefined ? "" : `,net=${subnet}`;
  return [
    ...["-netdev", `user,id=net,restrict=${isolated ? "on" : "off"}${range}${forwards}`],
    ...["-netdev", `hubport,id=${CARD},hubid=0`],
    ...(rules === undefined
      ? ["-netdev", `hubport,id=${WIRE},hubid=0,netdev=net`]
      : [
          ...ENDS.flatMap(({ id, fd }, hub) => [
            ...["-netdev", `stream,id=${id},server=off,addr.type=fd,addr.str=${fd}`],
            ...["-netdev", `hubport,id=${hubPort(id)},hubid=${hub},netdev=${id}`],
          ]),
          ...["-netdev", `hubport,id=${WIRE},hubid=1,netdev=net`],
        ]),
    ...["-device", `virtio-net-device,netdev=${CARD}`],
  ];
}

/**
 * Changes a VM's command line to one that starts the filter as well, and leaves the rules in the
 * VM's folder for it.
 */
export async function withFilter(
  command: readonly [program: string, args: readonly string[]],
  dir: string,
  { rules, subnet, guestPorts = [] }: Pick<VmNetwork, "rules"> & Partial<VmNetwork>,
): Promise<readonly [program: string, args: readonly string[]]> {
  if (rules === undefined) return command;
  const commands = toFirstCommands(rules + formatListeners(guestPorts.map(() => 0)), subnet);
  await writeFile(join(dir, RULES_FILE), commands, { mode: 0o600 });
  return [FILTER_PROGRAM, [command[0], ...command[1]]];
}
