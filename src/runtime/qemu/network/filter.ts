/** Controls the network filter of one VM, and gives a running VM a new filter if it has none. */
import { join } from "node:path";
import { AppError, errorText, type Clock, type GuestTraffic } from "../../../domain/index.ts";
import { connectUnix } from "../../agent/unix-socket.ts";
import { FilterConnection } from "../../network/filter-connection.ts";
import type { NodeRules } from "../../network/node-rules.ts";
import type { NetworkPolicy } from "../../vm/hypervisor.ts";
import {
  CONTROL_SOCKET,
  formatPolicy,
  toFirstCommands,
  ENDS,
  FILTER_PROGRAM,
  WIRE,
  hubPort,
} from "./network.ts";
import type { Qmp } from "../qmp.ts";
import type { Socket } from "node:net";
import { passConnection } from "../process/pass-file.ts";
import { spawnDetached } from "../process/spawner.ts";
import { canHaveFilter, unfilterableError } from "../../old-guests/index.ts";

/** Refusals that are kept until somebody listens. */
const MAX_UNHEARD = 20;

export class VmFilter {
  /** The guest's range. Undefined for the default. */
  readonly subnet: string | undefined;
  readonly #qmp: Qmp;
  readonly #nodeRules: NodeRules;
  readonly #clock: Clock;
  readonly #unheard: string[] = [];
  #listener: ((message: string) => void) | undefined;
  #connection: FilterConnection | undefined;
  #sandboxId: string | undefined;
  #isUnsupported = false;

  constructor(qmp: Qmp, subnet: string | undefined, nodeRules: NodeRules, clock: Clock) {
    this.subnet = subnet;
    this.#qmp = qmp;
    this.#nodeRules = nodeRules;
    this.#clock = clock;
    qmp.closed.addEventListener("abort", () => this.#connection?.close(), { once: true });
  }

  /** Whether the VM could have a filter, but has none. */
  get isMissing(): boolean {
    return this.#connection?.isOpen !== true && !this.#isUnsupported;
  }

  assignTo(sandboxId: string): void {
    this.#sandboxId = sandboxId;
    if (this.#connection !== undefined) this.#nodeRules.assign(this.#connection, sandboxId);
  }

  /** Connects to the filter in the VM's folder, if there is one, and gives it the node's rules. */
  async connect(dir: string): Promise<void> {
    const socket = await connectUnix(join(dir, CONTROL_SOCKET)).catch(() => undefined);
    if (socket === undefined || socket.destroyed) return;
    if (this.#qmp.closed.aborted) return void socket.destroy();
    const subnets = { guest: this.subnet, node: this.#nodeRules.subnet };
    const connection = new FilterConnection(socket, subnets, this.#clock, (message) => {
      if (this.#listener !== undefined) this.#listener(message);
      else if (this.#unheard.length < MAX_UNHEARD) this.#unheard.push(message);
    });
    this.#connection = connection;
    socket.once("close", () => this.#nodeRules.remove(connection));
    if (this.#sandboxId !== undefined) this.#nodeRules.assign(connection, this.#sandboxId);
    void this.#nodeRules.add(connection);
  }

  onRefusal(listener: (message: string) => void): void {
    this.#listener = listener;
    for (const message of this.#unheard.splice(0)) listener(message);
  }

  /** Without a filter, QEMU's own attempt to listen fails, and says so. */
  async allowListeners(hostPorts: readonly number[]): Promise<void> {
    await this.#connection?.allowListeners(hostPorts).catch(() => undefined);
  }

  /** Monotonic time of the last use of an exposed port, as of the last call of `traffic`. */
  get portsUsedAt(): number {
    return this.#connection?.portsUsedAt ?? -Infinity;
  }

  async traffic(): Promise<GuestTraffic | undefined> {
    return this.#connection?.send("").catch(() => undefined);
  }

  /**
   * Changes what the guest may reach. Connections that the new rules deny end at once.
   * @param ports the guest's forwarded ports
   * @throws AppError driver_unsupported when the VM cannot have a filter
   */
  async change(dir: string, policy: NetworkPolicy, ports: readonly string[]): Promise<void> {
    const rules = formatPolicy(policy, this.subnet);
    if (this.isMissing) await this.connect(dir);
    if ((await this.#connection?.send(rules).catch(() => undefined)) !== undefined) {
      // The proxy then reads the policy anew, and ends the connections that only a name had allowed.
      if (this.#sandboxId !== undefined) this.assignTo(this.#sandboxId);
      return;
    }
    if (!(await canHaveFilter(this.#qmp))) {
      this.#isUnsupported = true;
      throw unfilterableError();
    }
    const forwards = ports.map((port) => `port ${port}\n`).join("");
    const commands = toFirstCommands(this.#nodeRules.text + rules + forwards, this.subnet);
    await addFilter(this.#qmp, dir, commands, this.#clock);
    await this.connect(dir);
  }
}

/** A port of the card's hub that leads nowhere, and so discards packets. */
const DISCARD = "discard";

const notStarted = (reason: string): AppError =>
  new AppError("driver_unavailable", `the network filter did not start: ${reason}`);

/**
 * Starts a filter in the folder of a running VM, and puts it between the guest and its network.
 * @throws AppError driver_unavailable
 */
async function addFilter(qmp: Qmp, dir: string, commands: string, clock: Clock): Promise<void> {
  const { channels } = await spawnDetached({
    program: FILTER_PROGRAM,
    args: [],
    cwd: dir,
    env: {},
    descriptors: ["channel", "channel", { append: "/dev/null" }],
  }).catch((error: unknown) => {
    throw notStarted(errorText(error));
  });
  const [input, output] = channels as readonly [Socket, Socket];
  try {
    input.write(commands);
    const isReady = await new Promise<boolean>((resolve) => {
      output.once("data", () => resolve(true)).once("close", () => resolve(false));
      if (output.destroyed) resolve(false);
    });
    if (!isReady) throw notStarted("it ended");
    await connectFilter(qmp, dir, clock);
  } finally {
    // Ends the filter unless QEMU is connected.
    input.destroy();
    output.destroy();
  }
}

async function connectFilter(qmp: Qmp, dir: string, clock: Clock): Promise<void> {
  // QEMU queues a packet that no port of the hub can take, and the card sends nothing more until
  // that queue is flushed, which a new port does not do. A failed attempt may have left this port.
  const discard = { type: "hubport", id: DISCARD, hubid: 0 };
  await qmp.execute("netdev_add", discard).catch(() => undefined);
  // Cuts the guest off first. Only some of these exist.
  for (const id of [WIRE, ...ENDS.flatMap((end) => [hubPort(end.id), end.id])]) {
    await qmp.execute("netdev_del", { id }).catch(() => undefined);
  }
  const addPort = (id: string, hubid: number, netdev: string) =>
    qmp.execute("netdev_add", { type: "hubport", id, hubid, netdev });
  // Before the filter's ends, because the queue of this hub would stop the filter likewise.
  await addPort(WIRE, 1, "net");
  for (const [hub, { id, socket }] of ENDS.entries()) {
    // Has the frames of `stream`, which does not find a descriptor by its name in all versions.
    await passConnection(qmp, { dir, socket, fdname: id }, clock, (second) =>
      second.execute("netdev_add", { type: "socket", id, fd: id }),
    );
    await addPort(hubPort(id), hub, id);
  }
  await qmp.execute("netdev_del", { id: DISCARD });
}
