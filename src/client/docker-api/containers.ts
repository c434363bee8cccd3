/** Finds the sandboxes that are the caller's containers. */
import PQueue from "p-queue";
import { z } from "zod";
import { type SandboxConfig, type SandboxInfo, isMainRunning } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { allPages } from "../api/pages.ts";
import { sandboxPath } from "../api/sandbox-path.ts";
import { containerConfigSchema } from "./container-config.ts";
import { DockerError, ignoreErrors } from "./errors.ts";
import { findByShortId, fromDockerId, toDockerId } from "./ids.ts";
import { SHARES_LABEL, SharedVolumes } from "./shared-volumes.ts";

/** Other sandboxes stay hidden, so that removing all containers leaves them alone. */
export const CONTAINER_LABEL = "templatecenter.docker";

export const clientDataSchema = z.object({
  /** Without variables, labels and the command, which the sandbox has. */
  config: containerConfigSchema,
  entrypointLength: z.number(),
  /** Of the docker-api that has created it, which alone opens its machine to the container. */
  signature: z.string().optional(),
  ports: z.array(z.object({ port: z.number(), host: z.string(), local: z.number() })),
  binds: z.array(
    z.object({
      source: z.string(),
      path: z.string(),
      is_file: z.boolean().optional(),
      read_only: z.boolean().optional(),
    }),
  ),
  /** Volumes that another sandbox serves, because only one guest can have a volume's disk. */
  shares: z.array(
    z.object({ name: z.string(), path: z.string(), read_only: z.boolean().optional() }),
  ),
});
export type ClientData = z.infer<typeof clientDataSchema>;

export interface Container extends ClientData {
  /** Docker's id. */
  readonly id: string;
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly sandbox: SandboxInfo;
  readonly stored: SandboxConfig;
  /** The sandbox's path in /v1. */
  readonly path: string;
}

export class Containers {
  readonly volumes: SharedVolumes;
  readonly #client: Client;
  readonly #project: string | undefined;

  constructor(io: CliIo, client: Client, project: string | undefined) {
    this.volumes = new SharedVolumes({
      io,
      client,
      listAllSandboxes: () => this.listAllSandboxes(),
    });
    this.#client = client;
    this.#project = project;
  }

  #isOwn = ({ labels, project }: SandboxInfo): boolean =>
    CONTAINER_LABEL in labels && project === this.#project;

  async #listSandboxes(): Promise<SandboxInfo[]> {
    const all = await allPages<SandboxInfo>(this.#client, "/v1/sandboxes", {
      cluster: "true",
      label: CONTAINER_LABEL,
    });
    return all.filter(this.#isOwn);
  }

  /** Also those that are no containers, or that the caller cannot read now. */
  async listAllSandboxes(): Promise<SandboxInfo[]> {
    const all = await allPages<SandboxInfo>(this.#client, "/v1/sandboxes", { cluster: "true" });
    return all.filter(({ project }) => project === this.#project);
  }

  /** Replaces the data that the cluster keeps for this client, and changes other settings. */
  async store(path: string, data: ClientData, settings: object = {}): Promise<void> {
    const body = { ...settings, client_data: JSON.stringify(clientDataSchema.parse(data)) };
    await this.#client.json(`${path}/settings`, { method: "PUT", body });
  }

  /** Undefined if it is gone, or was not created by docker-api. */
  async #complete(sandbox: SandboxInfo): Promise<Container | undefined> {
    const { sandbox_id, name = sandbox_id } = sandbox;
    const { [CONTAINER_LABEL]: _mark, [SHARES_LABEL]: _shares, ...labels } = sandbox.labels;
    const path = sandboxPath(sandbox_id);
    const stored = (await this.#client
      .json(`${path}/config`)
      .catch(ignoreErrors("sandbox_not_found"))) as SandboxConfig | undefined;
    if (stored?.client_data === undefined) return undefined;
    try {
      const data = clientDataSchema.parse(JSON.parse(stored.client_data));
      return { ...data, id: toDockerId(sandbox_id), name, labels, sandbox, stored, path };
    } catch {
      return undefined;
    }
  }

  /** Newest first, without those that the caller may not use, or whose node does not respond. */
  async list(): Promise<Container[]> {
    const tasks = (await this.#listSandboxes()).map(
      (sandbox) => () =>
        this.#complete(sandbox).catch(
          ignoreErrors("forbidden", "peer_unreachable", "sandbox_unavailable"),
        ),
    );
    return (await new PQueue({ concurrency: 8 }).addAll(tasks)).filter((one) => one !== undefined);
  }

  /** @param text an id, its beginning, or a name */
  async find(text: string): Promise<Container | undefined> {
    const path = sandboxPath(fromDockerId("sb", text.replace(/^\//, "")));
    const named = (await this.#client.json(path).catch(ignoreErrors("sandbox_not_found"))) as
      SandboxInfo | undefined;
    const sandbox =
      named ??
      (await findByShortId(
        text,
        () => this.#listSandboxes(),
        (one) => one.sandbox_id,
      ));
    return sandbox !== undefined && this.#isOwn(sandbox) ? this.#complete(sandbox) : undefined;
  }

  async get(text: string): Promise<Container> {
    const found = await this.find(text);
    if (found === undefined) throw new DockerError(404, `No such container: ${text}`);
    return found;
  }

  async getRunning(text: string): Promise<Container> {
    const found = await this.get(text);
    if (!isMainRunning(found.sandbox))
      throw new DockerError(409, `container ${found.id} is not running`);
    if (found.sandbox.status === "PAUSED")
      throw new DockerError(409, `Container ${found.id} is paused, unpause the container first`);
    return found;
  }

  post = ({ path }: Pick<Container, "path">, action: string, body: object = {}) =>
    this.#client.json(`${path}/${action}`, { method: "POST", body, silenceMs: 0 });

  /** Leaves the command pending. */
  boot = (container: Container) =>
    this.volumes.withDisks(container.sandbox.volumes ?? [], () =>
      this.post(container, "start", { idle: true }),
    );

  /** Gives a stopped container a guest for the work, in which its command does not run. */
  async withGuest<T>(container: Container, work: () => Promise<T>): Promise<T> {
    if (container.sandbox.status !== "STOPPED") return work();
    await this.boot(container);
    return work().finally(async () => {
      const now = await this.find(container.id);
      if (now?.sandbox.main?.pending === true)
        await this.post(container, "stop", { grace_s: 0, keep: true });
    });
  }
}
