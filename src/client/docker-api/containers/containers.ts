/** Finds the sandboxes that are the caller's containers. */
import PQueue from "p-queue";
import {
  isAppError,
  isMainRunning,
  readOwner,
  withoutOwnerLabels,
  listAllMounts,
  type SandboxConfig,
  type SandboxInfo,
} from "../../../domain/index.ts";
import { withoutServedLabel } from "../../../migrations/sandboxes/served-label.ts";
import type { Client } from "../../api/client.ts";
import { takeLease } from "../../api/lease.ts";
import { listAll } from "../../api/pages.ts";
import { deleteContainer, changeSandbox, type SandboxAction } from "../../sandboxes/lifecycle.ts";
import { type ClientData, formatClientData, parseClientData } from "./client-data.ts";
import { DockerError, ignoreErrors } from "../protocol/errors.ts";
import { findByShortId, fromDockerId, toDockerId, toImageId } from "../protocol/ids.ts";
import { readListedConfigs } from "./listed-configs.ts";
import type { Signatures } from "./signatures.ts";
import { type SandboxPolicy, assertWithinPolicy } from "../../sandboxes/policy.ts";
import type { BodyOf } from "../../api/route-types.ts";
import type { Mount } from "../../sandboxes/mounts.ts";
import type { ContainerMount } from "../options/container-mounts.ts";

/** Other sandboxes stay hidden, so that removing all containers leaves them alone. */
export const OWNER = { client: "docker" } as const;

const UNREADABLE = [
  "forbidden",
  "unauthorized",
  "sandbox_unavailable",
  "driver_unsupported",
] as const;

/** Docker's clients shorten ids to this length, at which two random ids are never equal. */
const SHORT_ID_DIGITS = 12;

export interface Container extends ClientData {
  /** Docker's id. */
  readonly id: string;
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly sandbox: SandboxInfo;
  readonly stored: SandboxConfig;
  /** Names the sandbox in a route. */
  readonly params: { readonly id: string };
}

/** Describes a container as far as a list of sandboxes does: without its configuration. */
function toOutline(sandbox: SandboxInfo): Container {
  const { sandbox_id, name = sandbox_id, variant_of, template_id } = sandbox;
  const labels = withoutServedLabel(withoutOwnerLabels(sandbox.labels));
  return {
    id: toDockerId(sandbox_id),
    name,
    labels,
    sandbox,
    params: { id: sandbox_id },
    stored: { env: [] },
    config: { Image: toImageId(variant_of ?? template_id), HostConfig: {} },
    entrypointLength: 0,
    ports: [],
    binds: [],
    shares: [],
  };
}

/** Describes a container without reading back what was stored for it. */
export const toCreatedContainer = (
  sandbox: SandboxInfo,
  data: ClientData,
  { main }: Pick<SandboxConfig, "main">,
): Container => ({ ...toOutline(sandbox), ...data, stored: { env: [], main } });

/** Undefined if the sandbox was not created by docker-api. */
export function toContainer(
  sandbox: SandboxInfo,
  stored: SandboxConfig | undefined,
): Container | undefined {
  if (stored?.client_data === undefined) return undefined;
  try {
    return { ...toOutline(sandbox), ...parseClientData(stored.client_data), stored };
  } catch {
    return undefined;
  }
}

export class Containers {
  readonly #client: Client;
  readonly #project: string | undefined;
  readonly #signatures: Signatures;
  readonly #policy: SandboxPolicy;
  /** Docker's ids in the last list, by their short form. */
  #listedIds = new Map<string, string>();

  constructor(
    client: Client,
    project: string | undefined,
    signatures: Signatures,
    policy: SandboxPolicy = {},
  ) {
    this.#policy = policy;
    this.#signatures = signatures;
    this.#client = client;
    this.#project = project;
  }

  #isOwn = (sandbox: SandboxInfo): boolean =>
    readOwner(sandbox)?.client === OWNER.client && sandbox.project === this.#project;

  async #listSandboxes(): Promise<SandboxInfo[]> {
    const query = { cluster: true, owner: OWNER.client };
    const own = (await listAll(this.#client, "GET /v1/sandboxes", { query })).filter(this.#isOwn);
    const ids = own.map(({ sandbox_id }) => toDockerId(sandbox_id));
    this.#listedIds = new Map(ids.map((id) => [id.slice(0, SHORT_ID_DIGITS), id]));
    return own;
  }

  /** Also those that are no containers, or that the caller cannot read now. */
  async listAllSandboxes(): Promise<SandboxInfo[]> {
    const all = await listAll(this.#client, "GET /v1/sandboxes", { query: { cluster: true } });
    return all.filter(({ project }) => project === this.#project);
  }

  /** Replaces the data that the cluster keeps for this client, and changes other settings. */
  async store(id: string, data: ClientData, settings: { restart?: string } = {}): Promise<void> {
    const body = { ...settings, client_data: formatClientData(data) };
    await this.#client.call("PUT /v1/sandboxes/{id}/settings", { params: { id }, body });
  }

  /** @param options.volumes also deletes the anonymous volumes that nobody else needs */
  delete = ({ sandbox_id }: SandboxInfo, options: { volumes: boolean }) =>
    deleteContainer(this.#client, sandbox_id, { ...options, force: true });

  /** Undefined if it is gone, or was not created by docker-api. */
  async #complete(sandbox: SandboxInfo): Promise<Container | undefined> {
    const stored = await this.#client
      .call("GET /v1/sandboxes/{id}/config", { params: { id: sandbox.sandbox_id } })
      .catch(ignoreErrors("sandbox_not_found"));
    return toContainer(sandbox, stored);
  }

  async #completeListed(sandbox: SandboxInfo): Promise<Container | undefined> {
    try {
      return sandbox.unreachable === true ? toOutline(sandbox) : await this.#complete(sandbox);
    } catch (error) {
      if (isAppError(error, "peer_unreachable"))
        return toOutline({ ...sandbox, unreachable: true });
      if (isAppError(error, "sandbox_unavailable")) return toOutline(sandbox);
      if (isAppError(error, "forbidden")) return undefined;
      throw error;
    }
  }

  /**
   * Newest first, without those that the caller may not use. A container whose node does not
   * respond has no configuration.
   * @param mayFit selects containers before their configuration is fetched
   */
  async list(mayFit: (outline: Container) => boolean = () => true): Promise<Container[]> {
    const sandboxes = (await this.#listSandboxes()).filter((sandbox) => mayFit(toOutline(sandbox)));
    const configs = await readListedConfigs(this.#client, sandboxes);
    const tasks = sandboxes.map(
      (sandbox) => async () =>
        configs.has(sandbox.sandbox_id)
          ? toContainer(sandbox, configs.get(sandbox.sandbox_id))
          : this.#completeListed(sandbox),
    );
    const listed = await new PQueue({ concurrency: 8 }).addAll(tasks);
    return listed.filter((container) => container !== undefined);
  }

  /** @param text an id, its beginning, or a name */
  async find(text: string): Promise<Container | undefined> {
    const params = { id: fromDockerId("sb", text.replace(/^\//, "")) };
    const stored = await this.#client
      .call("GET /v1/sandboxes/{id}/config", { params })
      .catch((error: unknown) => {
        if (isAppError(error, "sandbox_not_found")) return undefined;
        // These errors matter only if the sandbox is a container, which its state tells.
        if (UNREADABLE.some((code) => isAppError(error, code))) return { sandbox: undefined };
        throw error;
      });
    if (stored?.sandbox !== undefined) {
      return this.#isOwn(stored.sandbox) ? toContainer(stored.sandbox, stored) : undefined;
    }
    const named =
      stored &&
      (await this.#client
        .call("GET /v1/sandboxes/{id}", { params })
        .catch(ignoreErrors("sandbox_not_found")));
    // Otherwise `docker rm $(docker ps -q)` would list all containers for each of them.
    const listedId = named === undefined ? this.#listedIds.get(text) : undefined;
    const listed = listedId === undefined ? undefined : await this.find(listedId);
    if (listed !== undefined) return listed;
    const sandbox =
      named ??
      (await findByShortId(
        text,
        () => this.#listSandboxes(),
        (sandbox) => sandbox.sandbox_id,
      ));
    return sandbox !== undefined && this.#isOwn(sandbox) ? this.#complete(sandbox) : undefined;
  }

  /** An earlier or another docker-api may have allowed it more. @throws AppError forbidden */
  assertAllowed({ name, sandbox }: Container): void {
    assertWithinPolicy(
      this.#policy,
      sandbox,
      `container ${name} can only be stopped or removed: it`,
    );
  }

  /** For work in or with the container. @throws AppError forbidden; DockerError */
  async get(text: string): Promise<Container> {
    const found = await this.getAny(text);
    this.assertAllowed(found);
    return found;
  }

  /** Also a container beyond the policy, to describe, stop or remove it. */
  async getAny(text: string): Promise<Container> {
    const found = await this.find(text);
    if (found === undefined) throw new DockerError(404, `No such container: ${text}`);
    return found;
  }

  /** Like `getAny`, but also describes a container whose node does not respond, as lists do. */
  async getLastKnown(text: string): Promise<Container> {
    try {
      return await this.getAny(text);
    } catch (error) {
      if (!isAppError(error, "peer_unreachable")) throw error;
      const [found, another] = await this.list(
        ({ id, name }) => id.startsWith(text) || name === text.replace(/^\//, ""),
      );
      if (found === undefined || another !== undefined) throw error;
      return found;
    }
  }

  async getRunning(text: string): Promise<Container> {
    const found = await this.get(text);
    if (!isMainRunning(found.sandbox))
      throw new DockerError(409, `container ${found.id} is not running`);
    if (found.sandbox.status === "PAUSED")
      throw new DockerError(409, `Container ${found.id} is paused, unpause the container first`);
    return found;
  }

  post = <Action extends SandboxAction>(
    { params }: Container,
    action: Action,
    body: BodyOf<`POST /v1/sandboxes/{id}/${Action}`>,
  ) => changeSandbox(this.#client, params.id, action, body);

  /** Gives a stopped container a guest for the work, in which its command does not run. */
  async withGuest<T>(container: Container, work: () => Promise<T>): Promise<T> {
    const { sandbox_id, status } = container.sandbox;
    if (status === "STOPPED" && container.binds.length > 0)
      this.#signatures.assertServable(container);
    const release = await takeLease(this.#client, sandbox_id);
    return work().finally(release);
  }
}

/** Returns what `--volumes-from` takes over. @throws DockerError */
export function inheritMounts(
  { sandbox, stored, binds }: Pick<Container, "sandbox" | "stored" | "binds">,
  mode = "rw",
): ContainerMount[] {
  if (mode !== "ro" && mode !== "rw") throw new DockerError(400, `invalid mode: ${mode}`);
  const volumes = listAllMounts(sandbox, stored).map(({ fill: _fill, ...mount }): Mount => ({
    ...mount,
    share: true,
    nocopy: true,
    create: {},
  }));
  const folders = binds.map(({ source, path, read_only, volume }): ContainerMount => ({
    name: source,
    path,
    read_only,
    volume,
    bind: "existing",
  }));
  return [...volumes, ...folders].map((mount) =>
    mode === "ro" ? { ...mount, read_only: true } : mount,
  );
}
