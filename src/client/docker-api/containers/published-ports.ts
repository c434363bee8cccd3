/** Listens on this machine for the published ports of containers that were created here. */
import { errorText } from "../../../domain/index.ts";
import type { Client } from "../../api/client.ts";
import type { CliIo } from "../../api/io.ts";
import { type PortListener, isPortTaken, listenForPort } from "../../sandboxes/port-listener.ts";
import { listPorts } from "../../sandboxes/port-range.ts";
import { type ContainerConfig, unsupported } from "../options/container-config.ts";
import type { ClientData } from "./client-data.ts";
import type { Container, Containers } from "./containers.ts";
import { DockerError } from "../protocol/errors.ts";
import type { Signatures } from "./signatures.ts";

type Port = ClientData["ports"][number];

const LOOPBACK = "127.0.0.1";

const failBinding =
  ({ host, local, range }: Port) =>
  (error: unknown): never => {
    const why = isPortTaken(error) ? "port is already allocated" : errorText(error);
    throw new DockerError(500, `Bind for ${host}:${range ?? local} failed: ${why}`);
  };

/** Reads `80`, `53/udp` or `8000-8010/tcp`. The list is empty for any other text. */
function parseKey(key: string): Pick<Port, "port" | "protocol">[] {
  const [, ports = "", name] = /^([\d-]+)(?:\/(tcp|udp))?$/.exec(key.toLowerCase()) ?? [];
  return listPorts(ports).map((port) => ({ port, protocol: name === "udp" ? name : undefined }));
}

export const toPortKey = ({ port, protocol }: Pick<Port, "port" | "protocol">): string =>
  `${port}/${protocol ?? "tcp"}`;

/** @throws DockerError */
function listBindings({ ExposedPorts = {}, HostConfig: host }: ContainerConfig) {
  const named = Object.entries(host.PortBindings ?? {}).flatMap(([key, bindings]) => {
    const ports = parseKey(key);
    if (ports.length === 0) throw unsupported(`publishing the port ${key}`);
    return ports.flatMap((port) => bindings.map((binding) => ({ ...port, ...binding })));
  });
  const namedKeys = new Set(named.map(toPortKey));
  const exposed = (host.PublishAllPorts ? Object.keys(ExposedPorts) : [])
    .flatMap(parseKey)
    .filter((port) => !namedKeys.has(toPortKey(port)));
  return [...exposed.map((port) => ({ ...port, HostIp: "", HostPort: "" })), ...named];
}

interface PortPlan {
  /** `local` is 0 where a free port is still to be chosen. */
  readonly ports: Port[];
  readonly dualStackPorts: number[];
}

/** @throws DockerError */
export function planPorts(config: ContainerConfig): PortPlan {
  const bindings = listBindings(config);
  return {
    ports: bindings.map(({ HostIp, HostPort, ...inner }) => {
      const [local = 0, next] = listPorts(HostPort);
      if (local === 0 && !/^0*$/.test(HostPort))
        throw new DockerError(400, `invalid port specification: "${HostPort}"`);
      const range = next === undefined ? undefined : HostPort;
      return { ...inner, host: HostIp || LOOPBACK, local, range };
    }),
    dualStackPorts: bindings.flatMap(({ HostIp }, index) => (HostIp === "" ? [index] : [])),
  };
}

export class PublishedPorts {
  readonly #signatures: Signatures;
  readonly #containers: Containers;
  readonly #io: CliIo;
  readonly #client: Client;
  readonly #listeners = new Map<string, PortListener[]>();
  /** Free ports that were chosen for containers, which need not listen yet. */
  readonly #chosen = new Set<number>();

  constructor(io: CliIo, client: Client, signatures: Signatures, containers: Containers) {
    this.#io = io;
    this.#client = client;
    this.#signatures = signatures;
    this.#containers = containers;
  }

  async #findFreePort(host: string | undefined, protocol: Port["protocol"]): Promise<number> {
    for (let attempt = 1; ; attempt++) {
      const listener = await listenForPort({ host, protocol, candidates: [0] });
      listener.close();
      if (this.#chosen.has(listener.local) && attempt < 100) continue;
      this.#chosen.add(listener.local);
      return listener.local;
    }
  }

  /**
   * Free ports are chosen at the creation, so that the cluster stores them.
   * @throws DockerError
   */
  async choose({ ports, dualStackPorts }: PortPlan): Promise<Port[]> {
    const chosen: Port[] = [];
    for (const [index, port] of ports.entries()) {
      const host = dualStackPorts.includes(index) ? undefined : port.host;
      const local =
        port.local || (await this.#findFreePort(host, port.protocol).catch(failBinding(port)));
      chosen.push({ ...port, local });
    }
    return chosen;
  }

  #listen({ sandbox, fromOutside, dualStackPorts }: Container, entry: Port, index: number) {
    const { port, protocol, host, local, range = "" } = entry;
    return listenForPort(
      {
        host: host === LOOPBACK && dualStackPorts?.includes(index) ? undefined : host,
        candidates: [local, ...listPorts(range)],
        protocol,
        ipv6Only: fromOutside,
      },
      {
        io: this.#io,
        client: this.#client,
        to: { sandboxId: sandbox.sandbox_id, port, protocol, fromOutside },
      },
    ).catch(failBinding(entry));
  }

  /**
   * A range gives its port only now, because compose creates a successor before it frees the port.
   * @throws DockerError if a port is taken
   */
  async open(container: Container): Promise<void> {
    const { sandbox_id: sandboxId } = container.sandbox;
    if (
      container.ports.length === 0 ||
      this.#listeners.has(sandboxId) ||
      !this.#signatures.isSignedHere(container)
    )
      return;
    const listeners: PortListener[] = [];
    this.#listeners.set(sandboxId, listeners);
    try {
      const ports: Port[] = [];
      for (const [index, port] of container.ports.entries()) {
        const listener = await this.#listen(container, port, index);
        listeners.push(listener);
        ports.push({ ...port, local: listener.local });
        this.#chosen.delete(port.local);
      }
      const signature = this.#signatures.signContainer({ ...container, ports });
      if (signature !== container.signature)
        await this.#containers.store(sandboxId, { ...container, ports, signature });
    } catch (error) {
      this.close(sandboxId);
      throw error;
    }
  }

  close(sandboxId: string): void {
    for (const listener of this.#listeners.get(sandboxId) ?? []) listener.close();
    this.#listeners.delete(sandboxId);
  }
}
