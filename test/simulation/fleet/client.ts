/**
 * The users of the fleet. They create, find, list and delete objects under a few names that are
 * used again and again, and compare each response with what they know. They never act as operators.
 */
import { isAppError, qualifiedName, type RunSandboxRequest } from "../../../src/domain/index.ts";
import { DAY_MS, type Fleet } from "./fleet.ts";
import type { FleetNode } from "./node.ts";
import type { Requests } from "./requests.ts";

const NAMES = ["web", "db", "job", "cache"];
const PROJECT = "team";
const QUOTA = 2;
/** Ends in the night. */
const TIMEOUT_S = 3_600;
/** Users delete what is older. */
const MAX_AGE_MS = 2.5 * DAY_MS;

interface Sandbox {
  readonly id: string;
  /** Qualified by the project. */
  readonly name: string | undefined;
  readonly project: string | undefined;
  readonly template: string;
  /** A durable sandbox is paused between requests, so it never needs its host. */
  readonly isDurable: boolean;
  readonly hasTimeout: boolean;
  readonly createdAt: number;
  readonly host: string;
  /** Its host has vanished, and may have returned with or without the guest. */
  isStranded: boolean;
}

interface Volume {
  /** Tells the volume from earlier volumes of its name. */
  readonly created_at: string;
  readonly createdAt: number;
}

export class Client {
  /** Ids of deleted sandboxes and templates, with the host that has generated the id. */
  readonly #deleted = new Map<string, string | undefined>();
  readonly #fleet: Fleet;
  readonly #requests: Requests;
  readonly #sandboxes = new Set<Sandbox>();
  /** The volumes with copies, by name. */
  readonly #volumes = new Map<string, Volume>();
  /** The host of the volume `archive`, which has no copy. */
  #archiveHost: string | undefined;
  /** Oldest first. */
  #templates: readonly string[] = [];

  constructor(fleet: Fleet, requests: Requests) {
    this.#fleet = fleet;
    this.#requests = requests;
  }

  get hasArchive(): boolean {
    return this.#archiveHost !== undefined;
  }

  async createProject(): Promise<void> {
    await this.#requests.send("create a project", ({ services, context }) =>
      services.projects.create({ name: PROJECT, max_sandboxes: QUOTA }, context),
    );
  }

  async createArchive(at: FleetNode): Promise<void> {
    await this.#requests.send("create a volume without copies", ({ services, context }) =>
      services.volumes.create({ name: "archive", node: at.name }, context),
    );
    this.#archiveHost = at.name;
  }

  async buildTemplate(version: number): Promise<void> {
    const source = { source_image_ref: `registry.sim/app:${version}`, writable_layer_size: "1Gi" };
    const { template_id: id } = await this.#requests.send(
      "build a template",
      ({ services, context }) => services.templates.createFromImage(source, context),
    );
    this.#templates = [...this.#templates, id];
    await this.awaitReplicas();
  }

  awaitReplicas(): Promise<void> {
    const id = this.#templates.at(-1)!;
    return this.#fleet.waitFor(120_000, () => {
      for (const { name, running } of this.#fleet.working) {
        const { facts, records } = running.state;
        const statuses = [facts.get("replica", id)?.status, records.get("template", id)?.status];
        if (!statuses.every((status) => status?.endsWith("READY")))
          return `the replica and the record of ${id} on ${name} are ${statuses.join(" and ")}`;
      }
      return undefined;
    });
  }

  /** Gives that host objects of several kinds. */
  async create(at: FleetNode): Promise<void> {
    await this.#start(at, { isDurable: false });
    await this.#start(at, { isDurable: true });
    await this.#startUnderQuota(at);
    await this.#createVolume(at);
  }

  /** Starts a sandbox that needs only its own host. */
  startLocal(at: FleetNode): Promise<void> {
    return this.#start(at, { isDurable: false });
  }

  /** Starts a sandbox on the node that the scheduler chooses. */
  startAnywhere(): Promise<void> {
    return this.#start(undefined, { isDurable: false });
  }

  /** Deletes all old objects and that share of the others, wherever they are. */
  async deleteSome(share: number): Promise<void> {
    const { world } = this.#fleet;
    const isDue = ({ createdAt }: Sandbox | Volume) =>
      world.now - createdAt > MAX_AGE_MS || world.chance.happens(share);
    for (const sandbox of [...this.#sandboxes].filter(isDue)) await this.#delete(sandbox);
    for (const [name, volume] of [...this.#volumes]) {
      if (!isDue(volume)) continue;
      await this.#requests.send(`delete the volume ${name}`, async ({ route, context }) =>
        (await route("volume", name, true)).volumes.delete(name, context, { ifUnused: true }),
      );
      this.#volumes.delete(name);
    }
  }

  async deleteUnusedTemplates(): Promise<void> {
    const { world } = this.#fleet;
    const used = new Set([...this.#sandboxes].map(({ template }) => template));
    for (const id of this.#templates.slice(0, -1).filter((one) => !used.has(one))) {
      await this.#requests.send(`delete ${id}`, ({ services, context }) =>
        services.templates.delete(id, {}, context),
      );
      this.#templates = this.#templates.filter((one) => one !== id);
      this.#deleted.set(id, undefined);
      world.count("templates deleted");
    }
  }

  noteLoss({ name }: FleetNode): void {
    for (const sandbox of this.#sandboxes)
      sandbox.isStranded ||= sandbox.host === name && !sandbox.isDurable;
  }

  /** Call this when all timeouts have passed. */
  noteTimeouts(): void {
    for (const sandbox of this.#sandboxes) {
      if (!sandbox.hasTimeout) continue;
      this.#noteDeletion(sandbox);
      if (!this.#fleet.findWorking(sandbox.host)) this.#fleet.world.count("timeouts on dead hosts");
    }
  }

  /** Reports whether the cluster may keep that dead host as a member, for what only the host has. */
  needs(host: string): boolean {
    if (host === this.#archiveHost) return true;
    return (
      !this.#fleet.acceptsSandboxLoss &&
      [...this.#sandboxes].some((one) => one.host === host && !one.isDurable)
    );
  }

  async check(): Promise<void> {
    for (const sandbox of [...this.#sandboxes]) await this.#checkSandbox(sandbox);
    await this.#checkSandboxList();
    await this.#checkVolumes();
    await this.#checkMissing();
    if (this.#archiveHost !== undefined && !(this.#archiveHost in this.#fleet.config.members)) {
      throw new Error(`${this.#archiveHost} was removed with the only copy of a volume`);
    }
  }

  /** Names a deleted object that a working host still has. */
  findUndeleted(): string | undefined {
    for (const { name, machine, running } of this.#fleet.working) {
      const templates = [...running.state.records.list("template")].map((one) => one.template_id);
      const id = [...machine.vms.keys(), ...machine.paused.keys(), ...templates].find((one) =>
        this.#deleted.has(one),
      );
      if (id !== undefined) return `${name} has ${id}, which was deleted`;
    }
    return undefined;
  }

  #listFreeNames(project?: string): string[] {
    const used = new Set([...this.#sandboxes].map(({ name }) => name));
    return NAMES.filter((name) => !used.has(qualifiedName(project, name)));
  }

  async #start(
    at: FleetNode | undefined,
    { isDurable, project }: { isDurable: boolean; project?: string },
  ): Promise<void> {
    const { world } = this.#fleet;
    const name = world.chance.happens(0.7) ? this.#listFreeNames(project)[0] : undefined;
    const hasTimeout = !isDurable && world.chance.happens(0.6);
    const template = this.#templates.at(-1)!;
    const request: RunSandboxRequest = {
      template_id: template,
      node: at?.name ?? "any",
      ...(name !== undefined && { name }),
      ...(isDurable && { durable: true }),
      ...(hasTimeout && { timeout_s: TIMEOUT_S }),
    };
    const { sandbox_id: id, node_id: host } = await this.#requests.send(
      `start ${JSON.stringify({ ...request, project })}`,
      ({ services, context }) => services.sandboxes.run(request, context),
      { project, ...(at && { at }) },
    );
    world.note(`${id} runs on ${host}`);
    this.#sandboxes.add({
      id,
      name: name && qualifiedName(project, name),
      project,
      template,
      isDurable,
      hasTimeout,
      createdAt: world.now,
      host,
      isStranded: false,
    });
    if (isDurable) await this.#pause(id);
  }

  async #pause(id: string): Promise<void> {
    await this.#requests.send(`pause ${id}`, async ({ route, context }) =>
      (await route("sandbox", id)).sandboxes.pause(id, {}, context),
    );
  }

  /** A full quota refuses a start, and a deletion makes room at once. */
  async #startUnderQuota(at: FleetNode): Promise<void> {
    const counted = [...this.#sandboxes].filter(({ project }) => project === PROJECT);
    if (counted.length === QUOTA && !counted.some(({ isStranded }) => isStranded)) {
      const request = { template_id: this.#templates.at(-1)! };
      const result = await this.#requests.attempt(
        "start above the quota",
        ({ services, context }) => services.sandboxes.run(request, context),
        { project: PROJECT, allowed: ["quota_exceeded"] },
      );
      if (!isAppError(result)) throw new Error(`${result.sandbox_id} exceeds the quota`);
    }
    if (counted.length === QUOTA) await this.#delete(counted[0]!);
    await this.#start(at, { isDurable: false, project: PROJECT });
  }

  async #createVolume(at: FleetNode): Promise<void> {
    const name = NAMES.find((one) => !this.#volumes.has(one));
    if (name === undefined) return;
    const { created_at } = await this.#requests.send(
      `create the volume ${name}`,
      ({ services, context }) =>
        services.volumes.create({ name, node: at.name, copies: 2 }, context),
      { at },
    );
    this.#volumes.set(name, { created_at, createdAt: this.#fleet.world.now });
  }

  async #delete(sandbox: Sandbox): Promise<void> {
    const { id, host, project } = sandbox;
    const result = await this.#requests.attempt(
      `delete ${id}`,
      async ({ route, context }) =>
        (await route("sandbox", id, true)).sandboxes.delete(id, context),
      { project, allowed: this.#mayBeLost(sandbox) ? ["sandbox_not_found"] : [] },
    );
    if (isAppError(result)) return this.#noteLost(sandbox);
    this.#noteDeletion(sandbox);
    if (!this.#fleet.findWorking(host)) this.#fleet.world.count("deletions on dead hosts");
  }

  #noteDeletion(sandbox: Sandbox): void {
    this.#sandboxes.delete(sandbox);
    this.#deleted.set(sandbox.id, sandbox.host);
  }

  /** The name is free again, but the sandbox may return with its host. */
  #noteLost(sandbox: Sandbox): void {
    this.#sandboxes.delete(sandbox);
    this.#fleet.world.count("sandboxes lost");
  }

  /** The simulated driver keeps nothing of a guest that has lost its power. */
  #mayBeLost({ id, isStranded, host }: Sandbox): boolean {
    const node = this.#fleet.findWorking(host);
    return (
      isStranded &&
      (node === undefined ? this.#fleet.acceptsSandboxLoss : !node.machine.vms.has(id))
    );
  }

  async #checkSandbox(sandbox: Sandbox): Promise<void> {
    const { id, name: key = id, host, isStranded, isDurable } = sandbox;
    const isAway = isStranded && !this.#fleet.findWorking(host);
    const found = await this.#requests.attempt(
      `get ${key}`,
      async ({ route }) => (await route("sandbox", key)).sandboxes.get(key),
      {
        allowed: [
          ...(isAway ? ["peer_unreachable" as const] : []),
          ...(this.#mayBeLost(sandbox) ? ["sandbox_not_found" as const] : []),
        ],
      },
    );
    if (isAppError(found))
      return found.code === "sandbox_not_found" ? this.#noteLost(sandbox) : undefined;
    if (found.sandbox_id !== id) throw new Error(`${key} means ${found.sandbox_id}, not ${id}`);
    if (!isDurable || !this.#fleet.world.chance.happens(0.3)) return;
    await this.#requests.send(`resume ${id}`, async ({ route, context }) =>
      (await route("sandbox", id)).sandboxes.resume(id, {}, context),
    );
    await this.#pause(id);
    if (found.node_id !== host) this.#fleet.world.count("resumes after a takeover");
  }

  async #checkSandboxList(): Promise<void> {
    const { items } = await this.#requests.send("list sandboxes", ({ services }) =>
      services.sandboxes.list({ cluster: true }),
    );
    const ids = items.map(({ sandbox_id }) => sandbox_id);
    if (new Set(ids).size < ids.length)
      throw new Error(`a list repeats a sandbox: ${ids.join(", ")}`);
    const known = [...this.#sandboxes];
    const missing = known.find((one) => !ids.includes(one.id) && !this.#mayBeLost(one));
    if (missing !== undefined) throw new Error(`a list misses ${missing.id}`);
    for (const id of ids.filter((listed) => !known.some((one) => one.id === listed))) {
      if (this.#deleted.has(id)) throw new Error(`a list has ${id}, which was deleted`);
      await this.#requests.send(`delete ${id}, which was lost`, async ({ route, context }) =>
        (await route("sandbox", id, true)).sandboxes.delete(id, context),
      );
      this.#deleted.set(id, undefined);
      this.#fleet.world.count("lost sandboxes that returned");
    }
  }

  async #checkVolumes(): Promise<void> {
    for (const [name, { created_at }] of this.#volumes) {
      const found = await this.#requests.send(`get the volume ${name}`, async ({ route }) =>
        (await route("volume", name)).volumes.get(name),
      );
      if (found.created_at !== created_at) throw new Error(`${name} means an earlier volume`);
    }
    const { items } = await this.#requests.send("list volumes", ({ services }) =>
      services.volumes.list(),
    );
    const listed = items
      .map(({ name }) => name)
      .sort()
      .join(", ");
    const known = [...this.#volumes.keys(), ...(this.#archiveHost ? ["archive"] : [])]
      .sort()
      .join(", ");
    if (listed !== known) throw new Error(`the volumes are ${listed}, not ${known}`);
  }

  async #checkMissing(): Promise<void> {
    for (const key of [
      "unknown",
      ...this.#listFreeNames(),
      ...[...this.#deleted.keys()].slice(-2),
    ]) {
      // A new member cannot tell the id from one that the dead host has not published yet.
      const home = this.#deleted.get(key) ?? "";
      const isUnknowable = home in this.#fleet.config.members && !this.#fleet.findWorking(home);
      const found = await this.#requests.attempt(
        `get the missing sandbox ${key}`,
        async ({ route }) => (await route("sandbox", key)).sandboxes.get(key),
        {
          allowed: isUnknowable ? ["sandbox_not_found", "peer_unreachable"] : ["sandbox_not_found"],
        },
      );
      if (!isAppError(found)) throw new Error(`the sandbox ${key} is back on ${found.node_id}`);
    }
    const name = NAMES.find((one) => !this.#volumes.has(one)) ?? "unknown";
    const found = await this.#requests.attempt(
      `get the missing volume ${name}`,
      ({ services }) => services.volumes.get(name),
      { allowed: ["volume_not_found"] },
    );
    if (!isAppError(found)) throw new Error(`the volume ${name} is back on ${found.node_id}`);
  }
}
