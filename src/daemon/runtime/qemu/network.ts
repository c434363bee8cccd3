/**
 * The network of a VM. Its card and QEMU's user-mode network are ports of a hub. With rules, the
 * two are apart, and a filter process passes the packets between them. So a running VM can get a
 * filter as well, and when a filter ends, its VM is cut off.
 */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { execa } from "execa";
import { ALL_TRAFFIC, AppError, type GuestNetwork } from "../../../domain/index.ts";
import { filterText } from "../network/filter-rules.ts";
import { connectUnix } from "../agent/unix-socket.ts";
import type { NetworkPolicy } from "../vm/hypervisor.ts";
import type { Qmp } from "./qmp.ts";

const PROGRAM = fileURLToPath(new URL("../assets/netfilter-x86-64", import.meta.url));
/** Sockets of a filter in its VM's folder; the first two exist only until QEMU has come. */
const SOCKETS = {
  guest: "net-guest.sock",
  host: "net-host.sock",
  rules: "net-rules.sock",
} as const;
export const RULES_SOCKET = SOCKETS.rules;
const CARD = "card";
/** Joins the hub of the card with the user-mode network. */
const WIRE = "wire";
/** A port of the card's hub that leads nowhere, and so discards packets. */
const DISCARD = "discard";
/** Rules for a filter that starts with its VM, which removes the file. */
const RULES_FILE = "net-rules";

export interface VmNetwork {
  readonly guestPorts: readonly number[];
  /**
   * Without isolation, user-mode networking lets a guest reach the host's own loopback at 10.0.2.2.
   */
  readonly isolated: boolean;
  readonly rules: GuestNetwork | undefined;
}

/**
 * The guest's own rules are the filter's work, because they may change while it runs. A guest that
 * its node isolates needs no filter.
 */
export const toVmNetwork = ({
  isolated,
  network,
}: NetworkPolicy): Omit<VmNetwork, "guestPorts"> => ({
  isolated: isolated === true && network === undefined,
  rules: network,
});

/** A filter's ends of the hubs, by the number of the hub. */
const ENDS = [
  { id: "filter-guest", socket: SOCKETS.guest, fd: 10 },
  { id: "filter-host", socket: SOCKETS.host, fd: 11 },
] as const;
const hubPort = (id: string): string => `${id}-port`;

export function networkArguments({ guestPorts, isolated, rules }: VmNetwork): string[] {
  // With port 0 the system picks a free port, and no other process can take it in between.
  const forwards = guestPorts.map((port) => `,hostfwd=tcp:127.0.0.1:0-:${port}`).join("");
  return [
    ...["-netdev", `user,id=net,restrict=${isolated ? "on" : "off"}${forwards}`],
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
  rules: GuestNetwork | undefined,
): Promise<readonly [program: string, args: readonly string[]]> {
  if (rules === undefined) return command;
  await writeFile(join(dir, RULES_FILE), filterText(rules), { mode: 0o640 });
  return [PROGRAM, [command[0], ...command[1]]];
}

/**
 * Starts a filter in the folder of a running VM, and puts it between the guest and its network.
 * @throws AppError driver_unavailable
 */
async function addFilter(qmp: Qmp, dir: string, text: string): Promise<void> {
  const child = execa(PROGRAM, [], {
    cwd: dir,
    detached: true,
    cleanup: false,
    reject: false,
    buffer: false,
    extendEnv: false,
    stdio: ["pipe", "pipe", "ignore"],
  });
  const { stdin, stdout } = child;
  try {
    for (const stream of [stdin, stdout]) stream.on("error", () => undefined);
    stdin.write(text);
    const ready = new Promise((resolve) => stdout.once("data", resolve));
    const ended = child.then(({ message = "it ended" }) => {
      throw new AppError("driver_unavailable", `the network filter did not start: ${message}`);
    });
    await Promise.race([ready, ended]);
    ended.catch(() => undefined);
    child.unref();
    await connectFilter(qmp);
  } finally {
    // Ends the filter unless QEMU is connected.
    stdin.destroy();
    stdout.destroy();
  }
}

async function connectFilter(qmp: Qmp): Promise<void> {
  // QEMU queues a packet that no port of the hub can take, and the card sends nothing more until
  // that queue is flushed, which a new port does not do. A failed attempt may have left this port.
  const discard = { type: "hubport", id: DISCARD, hubid: 0 };
  await qmp.execute("netdev_add", discard).catch(() => undefined);
  // Cuts the guest off first. Only some of these exist.
  for (const id of [WIRE, ...ENDS.flatMap((end) => [hubPort(end.id), end.id])]) {
    await qmp.execute("netdev_del", { id }).catch(() => undefined);
  }
  const connected = ENDS.map(({ id }) =>
    qmp.waitFor(
      ({ event, data }) => event === "NETDEV_STREAM_CONNECTED" && data["netdev-id"] === id,
    ),
  );
  // Their failure matters only where it is awaited, because a command may fail first.
  for (const one of connected) one.catch(() => undefined);
  const addPort = (id: string, hubid: number, netdev: string) =>
    qmp.execute("netdev_add", { type: "hubport", id, hubid, netdev });
  // Before the filter's ends, because the queue of this hub would stop the filter likewise.
  await addPort(WIRE, 1, "net");
  for (const [hub, { id, socket }] of ENDS.entries()) {
    const addr = { type: "unix", path: socket };
    await qmp.execute("netdev_add", { type: "stream", id, server: false, addr });
    await addPort(hubPort(id), hub, id);
  }
  await Promise.all(connected);
  await qmp.execute("netdev_del", { id: DISCARD });
}

/** Returns "done" or "refused"; blank when there is no filter. */
async function sendRules(dir: string, text: string): Promise<string> {
  const socket = await connectUnix(join(dir, SOCKETS.rules)).catch(() => undefined);
  if (socket === undefined) return "";
  socket.write(text);
  let response = "";
  try {
    for await (const part of socket) response += String(part);
  } catch {
    // The filter has ended.
  }
  return response.trim();
}

/**
 * Changes what a running guest may reach. Connections that the new rules deny end at once.
 * @param ports the guest's forwarded ports
 * @throws AppError driver_unsupported when the VM was started by a release without filters
 */
export async function changeRules(
  qmp: Qmp,
  dir: string,
  { isolated, network }: NetworkPolicy,
  ports: readonly string[],
): Promise<void> {
  const closed: GuestNetwork = { allowOut: [], denyOut: [ALL_TRAFFIC] };
  const rules = network ?? (isolated === true ? closed : undefined);
  if ((await sendRules(dir, filterText(rules))) === "done") return;
  if (!(await qmp.monitor("info network")).includes(`${CARD}: `)) {
    const what = "the sandbox was started by a release without network rules: start it again";
    throw new AppError("driver_unsupported", what);
  }
  await addFilter(qmp, dir, filterText(rules, ports));
}
