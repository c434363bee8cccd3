/** Turns changes of containers and networks into docker's events, and keeps the latest. */
import {
  type Clock,
  type NetworkRecord,
  findMainEnd,
  isMainRunning,
  toExitCode,
} from "../../../domain/index.ts";
import { listActions } from "./container-changes.ts";
import type { Container } from "./containers.ts";
import { listUserNetworks } from "../options/default-bridge.ts";
import { toDockerId } from "../protocol/ids.ts";

const MAX_EVENTS_KEPT = 1_000;

export interface EngineEvent {
  readonly type: "container" | "network";
  readonly action: string;
  readonly id: string;
  readonly attributes: Readonly<Record<string, string>>;
  readonly atMs: number;
}

type NamedNetwork = Pick<NetworkRecord, "network_id" | "name">;

function listNetworks({ config, stored }: Container): NamedNetwork[] {
  const networks = listUserNetworks(stored);
  const mode = config.HostConfig.NetworkMode?.replace(/^default$/, "") || "bridge";
  return ["bridge", "none"].includes(mode)
    ? [{ network_id: mode, name: mode }, ...networks]
    : networks;
}

export class EngineEvents {
  /** Oldest first. */
  readonly history: EngineEvent[] = [];
  readonly #clock: Pick<Clock, "now">;
  readonly #listeners = new Set<(event: EngineEvent) => void>();

  constructor(clock: Pick<Clock, "now">) {
    this.#clock = clock;
  }

  subscribe(signal: AbortSignal, listener: (event: EngineEvent) => void): void {
    if (signal.aborted) return;
    this.#listeners.add(listener);
    signal.addEventListener("abort", () => this.#listeners.delete(listener), { once: true });
  }

  publishNetwork(action: string, { network_id, name }: NamedNetwork, container?: Container): void {
    const attributes = { ...(container && { container: container.id }), name, type: "bridge" };
    this.#publish({ type: "network", action, id: toDockerId(network_id), attributes });
  }

  /** For docker, a container is connected to its networks only while it runs. */
  publishChanges(before: Container | undefined, now: Container): void {
    let connected = before && isMainRunning(before.sandbox) ? listNetworks(before) : [];
    const connect = (wanted: NamedNetwork[]): void => {
      const isNotIn = (all: NamedNetwork[]) => (one: NamedNetwork) =>
        all.every(({ network_id }) => network_id !== one.network_id);
      for (const one of connected.filter(isNotIn(wanted)))
        this.publishNetwork("disconnect", one, now);
      for (const one of wanted.filter(isNotIn(connected))) this.publishNetwork("connect", one, now);
      connected = wanted;
    };
    for (const action of listActions(before?.sandbox, now.sandbox)) {
      if (action === "start") connect(listNetworks(now));
      if (action === "die") connect([]);
      this.#publishContainer(action, now);
    }
    connect(isMainRunning(now.sandbox) ? listNetworks(now) : []);
  }

  #publishContainer(action: string, { id, name, labels, config, sandbox }: Container): void {
    const attributes = {
      ...labels,
      name,
      image: config.Image,
      ...(action === "die" && { exitCode: String(toExitCode(findMainEnd(sandbox))) }),
    };
    this.#publish({ type: "container", action, id, attributes });
  }

  #publish(fields: Omit<EngineEvent, "atMs">): void {
    const event = { ...fields, atMs: this.#clock.now() };
    if (this.history.push(event) > MAX_EVENTS_KEPT) this.history.shift();
    for (const listener of this.#listeners) listener(event);
  }
}
