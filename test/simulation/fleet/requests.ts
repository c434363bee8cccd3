/** Sends requests to working hosts, routes them as the API does, and judges their outcome and duration. */
import { findObjectNode } from "../../../src/daemon/http/forward/object-node.ts";
import { createRelay } from "../../../src/daemon/start/relay.ts";
import {
  AppError,
  errorText,
  isAppError,
  type CallContext,
  type ErrorCode,
  type Services,
} from "../../../src/domain/index.ts";
import { CONNECT_MS } from "./connections.ts";
import type { Fleet } from "./fleet.ts";
import type { FleetNode } from "./node.ts";

/** For requests that may wait for a silent member which does not count as dead. */
const SLOW_LIMIT_MS = 60_000;

interface Entrance {
  readonly services: Services;
  readonly context: CallContext;
  /** Returns the services of the node to which the API forwards a request for that object. */
  readonly route: (
    kind: "sandbox" | "volume",
    key: string,
    isDeletion?: boolean,
  ) => Promise<Services>;
}

interface Options {
  readonly project?: string | undefined;
  /** Refusals that are correct. */
  readonly allowed?: readonly ErrorCode[];
  /** Default: any working host that reaches all working hosts. */
  readonly at?: FleetNode;
}

export class Requests {
  /** Set from the loss of a host until all members have noticed the loss. */
  isLossUnnoticed = false;
  readonly #fleet: Fleet;
  #sent = 0;

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
  }

  /** @throws Error if the request fails, or takes as long as a dial of a dead host */
  async send<T>(
    what: string,
    work: (entrance: Entrance) => Promise<T>,
    options: Omit<Options, "allowed"> = {},
  ): Promise<T> {
    return (await this.attempt(what, work, options)) as T;
  }

  /** Like `send`, but returns an allowed refusal. */
  async attempt<T>(
    what: string,
    work: (entrance: Entrance) => Promise<T>,
    { project, allowed = [], at }: Options,
  ): Promise<T | AppError> {
    const fleet = this.#fleet;
    const { world } = fleet;
    const node = at ?? world.chance.pick(fleet.working.filter((one) => !fleet.isAtBrokenLink(one)));
    const actor = "client";
    const context: CallContext = {
      requestId: `request-${++this.#sent}`,
      actor,
      ...(project !== undefined && { caller: { actor, role: "write", project } }),
    };
    const route: Entrance["route"] = async (kind, key, isDeletion) =>
      (await this.#route(node, kind, key, isDeletion)).running.core.services;
    const began = world.now;
    const title = `"${what}" at ${node.name}`;
    const result = await new Promise<T>((resolve, reject) => {
      const timer = node.host.later(SLOW_LIMIT_MS, () => reject(new Error("no response")));
      work({ services: node.running.core.services, context, route })
        .finally(() => timer.cancel())
        .then(resolve, reject);
    }).catch((error: unknown) => {
      if (isAppError(error) && allowed.includes(error.code)) return error;
      throw new Error(
        `${title} failed: ${isAppError(error) ? error.code : ""} ${errorText(error)}`,
      );
    });
    const tookMs = Math.round(world.now - began);
    world.note(`${title}: ${isAppError(result) ? result.code : "done"} in ${tookMs} ms`);
    const mayWait = this.isLossUnnoticed || fleet.network.brokenLink.length > 0;
    if (!mayWait && tookMs >= CONNECT_MS) throw new Error(`${title} waited for ${tookMs} ms`);
    world.count("requests");
    if (!mayWait && Object.keys(fleet.config.members).length > fleet.working.length) {
      world.count("prompt responses beside a dead member");
    }
    return result;
  }

  async #route(
    node: FleetNode,
    kind: "sandbox" | "volume",
    key: string,
    isDeletion?: boolean,
  ): Promise<FleetNode> {
    const { state, runtime, core } = node.running;
    const relay = createRelay({ ...state, ...runtime, durability: core.durability });
    const name = await findObjectNode(relay, kind, key, isDeletion);
    const target = this.#fleet.findWorking(name ?? node.name);
    if (target !== undefined) return target;
    await this.#fleet.sleep(CONNECT_MS);
    throw new AppError("peer_unreachable", `the request was forwarded to ${String(name)}`);
  }
}
