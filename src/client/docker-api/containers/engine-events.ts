/** Turns requests and the changes of containers into docker's events, and keeps the latest. */
import {
  type Clock,
  type ImageInfo,
  type NetworkRecord,
  findMainEnd,
  isMainRunning,
  toExitCode,
} from "../../../domain/index.ts";
import { listActions } from "./container-changes.ts";
import type { Container } from "./containers.ts";
import { getNetworkMode } from "./description-defaults.ts";
import { listUserNetworks } from "../options/default-bridge.ts";
import { toDockerId, toImageId } from "../protocol/ids.ts";
import { toMounts } from "./container-views.ts";
import { toRepository } from "../../../formats/oci/reference-pattern.ts";

const MAX_EVENTS_KEPT = 1_000;

type Attributes = Readonly<Record<string, string>>;

/** What an event says about its container. */
export type EventSubject = Pick<Container, "id" | "name" | "labels"> & {
  readonly config: { readonly Image: string };
};

export interface EngineEvent {
  readonly type: "container" | "network" | "volume" | "image";
  readonly action: string;
  readonly id: string;
  readonly attributes: Attributes;
  readonly atMs: number;
}

type NamedNetwork = Pick<NetworkRecord, "network_id" | "name">;

function listNetworks({ config, stored }: Container): NamedNetwork[] {
  const networks = listUserNetworks(stored);
  const mode = getNetworkMode(config);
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

  publishVolume(action: string, name: string, details: Attributes = {}): void {
    this.#publish({
      type: "volume",
      action,
      id: name,
      attributes: { driver: "local", ...details },
    });
  }

  /** @param name default: the image's id */
  publishImage(action: string, { identity, template_id, config }: ImageInfo, name?: string): void {
    const id = identity?.id ?? toImageId(template_id);
    this.#publish({
      type: "image",
      action,
      id,
      attributes: { ...config.labels, name: name ?? id },
    });
  }

  /** Unlike the other events of an image, this event has the reference as its id. */
  publishPull({ config }: ImageInfo, reference: string): void {
    const name = toRepository(reference);
    this.#publish({
      type: "image",
      action: "pull",
      id: reference,
      attributes: { ...config.labels, name },
    });
  }

  publishPrune(type: EngineEvent["type"], reclaimedBytes = 0): void {
    this.#publish({
      type,
      action: "prune",
      id: "",
      attributes: { reclaimed: String(reclaimedBytes) },
    });
  }

  /** For docker, a container is connected to its networks only while it runs. */
  publishChanges(before: Container | undefined, now: Container): void {
    let connected = before && isMainRunning(before.sandbox) ? listNetworks(before) : [];
    const connect = (wanted: NamedNetwork[]): void => {
      const isNotIn = (all: NamedNetwork[]) => (network: NamedNetwork) =>
        all.every(({ network_id }) => network_id !== network.network_id);
      for (const network of connected.filter(isNotIn(wanted)))
        this.publishNetwork("disconnect", network, now);
      for (const network of wanted.filter(isNotIn(connected)))
        this.publishNetwork("connect", network, now);
      connected = wanted;
    };
    for (const action of listActions(before?.sandbox, now.sandbox)) {
      if (action === "start") connect(listNetworks(now));
      if (action === "die") connect([]);
      if (action === "start" || action === "die") this.#publishMounts(action, now);
      this.publishContainer(action, now, {
        ...(action === "die" && { exitCode: String(toExitCode(findMainEnd(now.sandbox))) }),
        ...(action === "rename" && { oldName: `/${before?.name ?? ""}` }),
      });
    }
    connect(isMainRunning(now.sandbox) ? listNetworks(now) : []);
  }

  publishContainer(
    action: string,
    { id, name, labels, config }: EventSubject,
    details: Attributes = {},
  ): void {
    const attributes = { ...labels, name, image: config.Image, ...details };
    this.#publish({ type: "container", action, id, attributes });
  }

  #publishMounts(action: "start" | "die", container: Container): void {
    for (const { Name, Destination, RW } of toMounts(container)) {
      if (Name === undefined) continue;
      const details = action === "start" && {
        destination: Destination,
        propagation: "",
        "read/write": String(RW),
      };
      this.publishVolume(details ? "mount" : "unmount", Name, {
        container: container.id,
        ...details,
      });
    }
  }

  #publish(fields: Omit<EngineEvent, "atMs">): void {
    const event = { ...fields, atMs: this.#clock.now() };
    if (this.history.push(event) > MAX_EVENTS_KEPT) this.history.shift();
    for (const listener of this.#listeners) listener(event);
  }
}
