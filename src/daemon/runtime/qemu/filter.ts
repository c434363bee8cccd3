/** Controls the network filter of one VM, and gives a running VM a new filter if it has none. */
import { join } from "node:path";
import { AppError, type Clock, type GuestTraffic } from "../../../domain/index.ts";
import { connectUnix } from "../agent/unix-socket.ts";
import { FilterConnection } from "../network/filter-connection.ts";
import type { NodeRules } from "../network/node-rules.ts";
import type { NetworkPolicy } from "../vm/hypervisor.ts";
import { addFilter } from "./add-filter.ts";
import { canHaveFilter, CONTROL_SOCKET, formatPolicy, toFirstCommands } from "./network.ts";
import type { Qmp } from "./qmp.ts";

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

  /** Whether the VM could have a filter of this release, but has none. */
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

  async traffic(): Promise<GuestTraffic | undefined> {
    return this.#connection?.send("").catch(() => undefined);
  }

  /**
   * Changes what the guest may reach. Connections that the new rules deny end at once.
   * @param ports the guest's forwarded ports
   * @throws AppError driver_unsupported when the VM was started by a release without filters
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
      const what = "the sandbox was started by a release without network rules: start it again";
      throw new AppError("driver_unsupported", what);
    }
    const forwards = ports.map((port) => `port ${port}\n`).join("");
    const commands = toFirstCommands(this.#nodeRules.text + rules + forwards, this.subnet);
    await addFilter(this.#qmp, dir, commands, this.#clock);
    await this.connect(dir);
  }
}
