/** The host ports from which QEMU's user-mode network forwards connections to the guest. */
import { AppError } from "../../../domain/index.ts";
import type { Qmp } from "../qmp.ts";
import type { VmFilter } from "./filter.ts";
import type { PortMap } from "../../vm/hypervisor.ts";

/**
 * Parses lines such as `TCP[HOST_FORWARD]  12  127.0.0.1 35847  10.0.2.15 80 …`. Returns the host
 * port of each guest port.
 */
export function readForwards(usernet: string): PortMap {
  const ports: Record<string, { host: string; port: number }> = {};
  const line = /TCP\[HOST_FORWARD\]\s+\d+\s+(\S+)\s+(\d+)\s+\S+\s+(\d+)/g;
  for (const [, host, port, guest] of usernet.matchAll(line)) {
    if (host !== undefined && guest !== undefined) ports[guest] = { host, port: Number(port) };
  }
  return ports;
}

/** Whether the output of `info usernet` has a TCP connection that can still carry data. */
export const listsConnections = (usernet: string): boolean =>
  /TCP\[(?!HOST_FORWARD|TIME_WAIT|CLOSED|CLOSING|LAST_ACK)\w+\]/.test(usernet);

/** Like `listsConnections`, for connections to forwarded ports, whose source is the host's port. */
export function listsForwardedConnections(usernet: string): boolean {
  const sources = Object.values(readForwards(usernet)).map(({ host, port }) => `${host} ${port}`);
  return usernet.split("\n").some((line) => {
    const [, , host, port] = line.trim().split(/\s+/);
    return listsConnections(line) && sources.includes(`${host} ${port}`);
  });
}

/** Returns the monitor's output, which is empty unless the port could not be opened. */
async function forward(
  qmp: Qmp,
  filter: VmFilter,
  host: string,
  port: number,
  guest: number | string,
): Promise<string> {
  await filter.allowListeners([port]);
  return qmp.monitor(`hostfwd_add net tcp:${host}:${port}-:${guest}`);
}

/** Forwards guest ports that are not forwarded yet, each from its given host port. */
export async function addForwards(qmp: Qmp, filter: VmFilter, ports: PortMap): Promise<void> {
  const there = readForwards(await qmp.monitor("info usernet"));
  for (const [guest, { host, port }] of Object.entries(ports)) {
    if (there[guest] !== undefined) continue;
    const output = await forward(qmp, filter, host, port, guest);
    if (output !== "") throw new Error(`host port ${port} could not be taken over: ${output}`);
  }
}

export async function removeForwards(qmp: Qmp, ports: PortMap): Promise<void> {
  for (const { host, port } of Object.values(ports)) {
    await qmp.monitor(`hostfwd_remove net tcp:${host}:${port}`);
  }
}

/** Forwards the guest's ports from the preferred host ports, or else from free ports. */
export async function claimForwards(
  qmp: Qmp,
  filter: VmFilter,
  guestPorts: readonly number[],
  preferred: PortMap,
): Promise<PortMap> {
  for (const guest of guestPorts) {
    const { host = "127.0.0.1", port = 0 } = preferred[guest] ?? {};
    if ((await forward(qmp, filter, host, port, guest)) !== "")
      await forward(qmp, filter, host, 0, guest);
  }
  return forwardedPorts(qmp, guestPorts);
}

/** @throws AppError guest_boot_failed when QEMU does not forward one of the ports */
export async function forwardedPorts(qmp: Qmp, guestPorts: readonly number[]): Promise<PortMap> {
  if (guestPorts.length === 0) return {};
  const ports = readForwards(await qmp.monitor("info usernet"));
  for (const port of guestPorts) {
    if (ports[port] === undefined) {
      throw new AppError("guest_boot_failed", `guest port ${port} is not forwarded`);
    }
  }
  return ports;
}
