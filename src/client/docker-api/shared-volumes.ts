/**
 * Lets several containers write to one volume. Only one guest can have the volume's disk, so that
 * guest serves the others. While no container with the disk runs, a small sandbox stands in.
 */
import { PassThrough } from "node:stream";
import { pipeline } from "node:stream/promises";
import { KeyedLock, type SandboxInfo, type VolumeMount, wantsRestart } from "../../domain/index.ts";
import { type LinkDeps, keepConnected, openDuplex } from "../folders/folder-link.ts";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { requestSandbox } from "../sandboxes/creation.ts";
import { sandboxPath } from "../api/sandbox-path.ts";
import { deleteSandbox } from "../sandboxes/deletion.ts";

/** Lists the volumes that others serve to a container. */
export const SHARES_LABEL = "templatecenter.docker.shares";
/** Marks a sandbox that stands in. */
const SERVER_LABEL = "templatecenter.docker.volume-server";
/** The idle timeout deletes it when it has served nobody for that long. */
const SERVER = {
  idle: true,
  cpus: "1",
  memory: "128Mi",
  idle_timeout_s: 15,
  delete_when: "stopped",
  durable: false,
  network: { allow_internet_access: false },
};

const findMount = ({ volumes }: SandboxInfo, name: string) =>
  volumes?.find((one) => one.name === name);
const isServer = ({ labels }: SandboxInfo): boolean => SERVER_LABEL in labels;

/** Reports whether a container, or a sandbox that is not docker's, names the volume. */
export const usesVolume =
  (name: string) =>
  (sandbox: SandboxInfo): boolean =>
    !isServer(sandbox) &&
    (findMount(sandbox, name) !== undefined ||
      sandbox.labels[SHARES_LABEL]?.split(",").includes(name) === true);

interface SharingDeps {
  readonly io: CliIo;
  readonly client: Client;
  readonly listAllSandboxes: () => Promise<SandboxInfo[]>;
}

export class SharedVolumes {
  readonly #deps: SharingDeps;
  readonly #lock = new KeyedLock();

  constructor(deps: SharingDeps) {
    this.#deps = deps;
  }

  /** Decides which volumes a new container gets as disks, and which another sandbox serves. */
  divide<T>(
    mounts: readonly VolumeMount[],
    create: (disks: VolumeMount[], shares: VolumeMount[]) => Promise<T>,
  ): Promise<T> {
    return this.#whileLocked(mounts, async (all) => {
      // A container that only reads could serve no later writer.
      const isShared = ({ name, read_only }: VolumeMount) =>
        read_only === true ||
        all.some((one) => !isServer(one) && findMount(one, name) !== undefined);
      const disks = mounts.filter((one) => !isShared(one));
      await this.#deleteServers(all, disks);
      return create(disks, mounts.filter(isShared));
    });
  }

  /** Runs work that needs the volumes' disks: a container's start, or their deletion. */
  withDisks<T>(volumes: readonly Pick<VolumeMount, "name">[], work: () => Promise<T>): Promise<T> {
    return this.#whileLocked(volumes, (all) => this.#deleteServers(all, volumes).then(work));
  }

  /** Passes a container's requests to the volume's present server. */
  serve(deps: LinkDeps, templateId: string, { name, path, read_only }: VolumeMount): Promise<void> {
    const { client, sandbox } = deps;
    return keepConnected(deps, async (signal) => {
      const responses = new PassThrough();
      const requests = await openDuplex(
        client,
        sandboxPath(sandbox.sandbox_id, "folder"),
        { path },
        responses,
        signal,
      );
      requests.on("error", () => undefined);
      const server = await this.#findServer(name, templateId);
      // A server that has just ended is no reason to give the container up.
      await openDuplex(
        client,
        sandboxPath(server.sandbox_id, "volume-server"),
        { volume: name, read_only },
        requests,
        signal,
      )
        .then((served) => pipeline(served, responses))
        .catch(() => undefined);
    });
  }

  #findServer(name: string, template_id: string): Promise<SandboxInfo> {
    const { io, client } = this.#deps;
    return this.#whileLocked([{ name }], async (all) => {
      const present = all.find(
        (one) =>
          findMount(one, name) !== undefined &&
          (one.status !== "STOPPED" || wantsRestart(one, io.clock.now())),
      );
      const body = {
        ...SERVER,
        template_id,
        volumes: [{ name, path: "/.volume" }],
        guest: { fill_volumes: true },
        labels: { [SERVER_LABEL]: "" },
      };
      return present ?? requestSandbox(io, client, body, { isNew: false, signal: io.interrupted });
    });
  }

  async #deleteServers(
    all: readonly SandboxInfo[],
    volumes: readonly Pick<VolumeMount, "name">[],
  ): Promise<void> {
    for (const one of all) {
      if (isServer(one) && volumes.some(({ name }) => findMount(one, name)))
        await deleteSandbox(this.#deps.client, one.sandbox_id, true);
    }
  }

  /** Takes the locks in the order of the names, so that two callers never wait for each other. */
  #whileLocked<T>(
    volumes: readonly Pick<VolumeMount, "name">[],
    work: (all: readonly SandboxInfo[]) => Promise<T>,
  ): Promise<T> {
    const take = async ([name, ...rest]: readonly string[]): Promise<T> =>
      name === undefined
        ? work(await this.#deps.listAllSandboxes())
        : this.#lock.run(name, () => take(rest));
    return volumes.length === 0
      ? work([])
      : take([...new Set(volumes.map(({ name }) => name))].sort());
  }
}
