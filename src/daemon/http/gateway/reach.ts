/** Connects to ports of sandboxes, on this node or through the one that has the sandbox. */
import { connect } from "node:net";
import type { Duplex } from "node:stream";
import {
  AppError,
  isAppError,
  findSandbox,
  listInboundRoutes,
  type Clock,
  type SandboxInfo,
} from "../../../domain/index.ts";
import type { AppDeps } from "../kit/ports.ts";
import { GuestDuplex } from "./duplex.ts";

/** A page of a sandbox sends many requests at once; each would query the whole cluster. */
const KNOWN_MS = 5_000;
const MAX_KNOWN = 1_000;

export type ReachDeps = Pick<AppDeps, "guests" | "services" | "relay"> & { readonly clock: Clock };

/** The sandbox on this node, or the other node that has it. */
export type SandboxLocation = { readonly sandbox: SandboxInfo } | { readonly nodeId: string };

/** Connects through the host's port. Guests of older templates have no agent. */
function connectHostPort(sandbox: SandboxInfo, port: number): Promise<Duplex> {
  const forwarded = sandbox.ports[String(port)];
  const closed = (cause?: unknown) =>
    new AppError("port_closed", `port ${port} of the sandbox cannot be reached`, {
      meta: { port },
      cause,
    });
  if (forwarded === undefined) return Promise.reject(closed());
  return new Promise((resolve, reject) => {
    const socket = connect(forwarded.port, forwarded.host);
    socket.setNoDelay(true);
    socket.once("connect", () => resolve(socket));
    socket.once("error", (error) => reject(closed(error)));
  });
}

const notFound = (sandboxId: string): AppError =>
  new AppError("sandbox_not_found", `sandbox ${JSON.stringify(sandboxId)} not found`);

export class SandboxPorts {
  readonly #deps: ReachDeps;
  /** Nodes of other nodes' sandboxes. */
  readonly #nodes = new Map<string, { readonly node: string; readonly until: number }>();

  constructor(deps: ReachDeps) {
    this.#deps = deps;
  }

  /**
   * @param canRelay false for a request that another node has forwarded
   * @throws AppError sandbox_not_found, name_ambiguous, peer_unreachable
   */
  async find(sandboxId: string, canRelay: boolean): Promise<SandboxLocation> {
    const here = this.#deps.services.sandboxes.listLocal(sandboxId);
    const own = findSandbox(here, sandboxId);
    if (own !== undefined && own.status !== "STOPPED") {
      // Refuses the traffic if a partition has left a duplicate.
      const owner = canRelay ? await this.#deps.relay?.findNode(sandboxId) : undefined;
      this.#nodes.delete(sandboxId);
      return owner === undefined ? { sandbox: own } : { nodeId: owner };
    }
    // No other node has it: an id stays with its sandbox.
    if (here.some(({ sandbox_id: id }) => id === sandboxId)) throw notFound(sandboxId);
    const { gate } = this.#deps.relay ?? {};
    const nodeId = canRelay ? await this.#findNode(sandboxId) : gate?.movedTo(sandboxId);
    if (nodeId === undefined) throw notFound(sandboxId);
    return { nodeId };
  }

  /** Connects to the gateway of the node that has the sandbox. @throws AppError peer_unreachable */
  async connectNode(sandboxId: string, nodeId: string): Promise<Duplex> {
    const { relay } = this.#deps;
    if (relay === undefined) throw notFound(sandboxId);
    try {
      return await relay.connect(nodeId);
    } catch (error) {
      // The remembered node may have moved the sandbox away, and left the cluster.
      const wasRemembered = this.#nodes.delete(sandboxId);
      const now = wasRemembered ? await relay.findNode(sandboxId) : undefined;
      if (now === undefined || now === nodeId) throw error;
      return relay.connect(now);
    }
  }

  /** Reports whether the sandbox has an agent. Neither resumes nor wakes it. */
  async hasAgent({ sandbox_id, status, asleep_since }: SandboxInfo): Promise<boolean> {
    if (this.#deps.guests === undefined) return false;
    if (status !== "RUNNING" || asleep_since !== undefined) return true;
    return this.#deps.guests.access(sandbox_id).then(
      () => true,
      (error: unknown) => !isAppError(error, "driver_unsupported"),
    );
  }

  /** @throws AppError sandbox_not_found, wrong_status, sandbox_unavailable, port_closed */
  async connect(sandbox: SandboxInfo, port: number): Promise<Duplex> {
    try {
      const { guests } = this.#deps;
      if (guests !== undefined) {
        const guest = await guests.access(sandbox.sandbox_id);
        // An agent that cannot choose the route refuses. The host's port leads to the same address.
        const routes = sandbox.hide_localhost === true ? listInboundRoutes() : undefined;
        const connection = await guest.connect(port, { routes });
        return new GuestDuplex(guests.limitRate(sandbox.sandbox_id, connection));
      }
    } catch (error) {
      if (!isAppError(error, "driver_unsupported")) throw error;
    }
    return connectHostPort(sandbox, port);
  }

  async #findNode(sandboxId: string): Promise<string | undefined> {
    const now = this.#deps.clock.monotonic();
    const known = this.#nodes.get(sandboxId);
    if (known !== undefined && known.until > now) return known.node;
    this.#nodes.delete(sandboxId);
    const node = await this.#deps.relay?.findNode(sandboxId);
    if (node === undefined) return undefined;
    const [oldest] = this.#nodes.keys();
    if (this.#nodes.size >= MAX_KNOWN && oldest !== undefined) this.#nodes.delete(oldest);
    this.#nodes.set(sandboxId, { node, until: now + KNOWN_MS });
    return node;
  }
}
