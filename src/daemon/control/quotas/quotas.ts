/**
 * Decides whether a project may get more, without a quorum and without a node that counts for all.
 *
 * A node first notes a claim with a ticket, and then asks the other members what the project has
 * there. It counts their objects, their granted claims, and their waiting claims with an earlier
 * ticket. A member that was asked gives only later tickets from then on (a Lamport clock). So of
 * any two claims the later one counts the earlier one, and nodes that reach each other never exceed
 * a limit together. A member that does not respond counts with what the inventory has of it.
 */
import {
  AppError,
  RESOURCES,
  findLimit,
  findRefusal,
  sumAmounts,
  type Amounts,
  type Quota,
  type QuotaStatus,
  quotaSchema,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Inventory } from "../inventory/inventory.ts";
import type { RpcHandlers } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc, type RpcClient } from "../rpc/rpc.ts";
import {
  ProjectClaims,
  demandedAmounts,
  reportHoldings,
  type Claim,
  type Demand,
  type WaitingClaim,
} from "./claims.ts";
import { sandboxHolding, templateHolding, volumeHolding, type Holding } from "./holdings.ts";
import { quotaProtocol, type NodeReport } from "./quota-rpc.ts";
import type { TemplateSizes } from "./template-sizes.ts";

export interface QuotaDeps extends NodeDeps<"clock" | "transport" | "members"> {
  readonly projects: { find(name: string): Quota | undefined; read(name: string): Promise<Quota> };
  readonly inventory: Pick<Inventory, "projectSandboxes" | "projectVolumes">;
  readonly templateSizes: Pick<TemplateSizes, "list">;
  /** Returns undefined until the node has found the sandboxes of its last run. */
  readonly findHoldings: () => OwnHoldings | undefined;
}

export interface OwnHoldings {
  /**
   * Lists what a project has on this node, besides templates and snapshots. One holding may stand for
   * many objects of a kind, but not for one whose key is claimed: that and its claim count once.
   */
  sum(project: string, claimedKeys: ReadonlySet<string>): readonly Holding[];
  /** Brings the sizes in the project's holdings up to date. Never rejects. */
  measure(project: string): Promise<unknown>;
  /** Removes that much of the project's cached build steps. @returns the freed bytes */
  dropCache(project: string, bytes: number): Promise<number>;
}

interface Reports {
  readonly byNode: ReadonlyMap<string, NodeReport>;
  readonly unanswered: readonly string[];
}

export const NO_CLAIM: Claim = { done: () => undefined, cancel: () => undefined };

/** The resources that a demand names, also with an amount of 0. */
const namedResources = ({ holdings, starts }: Demand) =>
  RESOURCES.filter((resource) =>
    resource === "starts_per_minute"
      ? starts !== undefined
      : holdings.some(({ amounts }) => resource in amounts),
  );

export class Quotas {
  readonly #deps: QuotaDeps;
  readonly #client: RpcClient<typeof quotaProtocol.methods>;
  readonly #claims = new Map<string, ProjectClaims>();
  #ticket = 0;

  constructor(deps: QuotaDeps) {
    this.#deps = deps;
    const handlers: RpcHandlers<typeof quotaProtocol.methods> = {
      report: async ({ project, ticket }) => {
        this.#ticket = Math.max(this.#ticket, ticket);
        // A question without a ticket is about the present use, and not about a claim.
        if (ticket === 0 || this.#limitsDisk(project)) await deps.findHoldings()?.measure(project);
        return this.#ownReport(project);
      },
      dropCache: async ({ project, bytes }) => ({
        freed_bytes: (await deps.findHoldings()?.dropCache(project, bytes)) ?? 0,
      }),
    };
    this.#client = createRpcClient(deps, quotaProtocol, handlers);
    serveRpc(deps.transport, quotaProtocol, handlers);
  }

  /** The project's limits as this node knows them; none without a project. */
  limits = (project: string | undefined): Quota =>
    (project === undefined ? undefined : this.#deps.projects.find(project)) ?? {};

  /**
   * Reserves the demand until the claim is done or cancelled. Sends no request unless the project
   * has a limit for something in the demand.
   * @throws AppError quota_exceeded, project_not_found
   */
  async claim(project: string | undefined, demand: Demand): Promise<Claim> {
    if (project === undefined) return NO_CLAIM;
    // The project may be newer than this node's catalog, and must not count as unlimited.
    const quota = await this.#deps.projects.read(project);
    if (namedResources(demand).every((resource) => findLimit(quota, resource) === undefined)) {
      return NO_CLAIM;
    }
    // The time keeps tickets rising over a restart. Otherwise clocks play no part.
    const ticket = (this.#ticket = Math.max(this.#ticket + 1, Math.floor(this.#deps.clock.now())));
    const claims = this.#claimsOf(project);
    return new Promise((grant, refuse) => {
      claims.waiting.push({ ...demand, ticket, grant, refuse });
      if (!claims.isDeciding) void this.#decideAll(project, quota, claims);
    });
  }

  /** Runs work that creates the demand's objects. @throws AppError as `claim` */
  async within<T>(project: string | undefined, demand: Demand, work: () => Promise<T>): Promise<T> {
    const claim = await this.claim(project, demand);
    try {
      const result = await work();
      claim.done();
      return result;
    } finally {
      claim.cancel();
    }
  }

  /** @throws AppError project_not_found */
  async status(project: string): Promise<QuotaStatus> {
    const limits = quotaSchema.parse(await this.#deps.projects.read(project));
    const { byNode, unanswered } = await this.#measure(project, 0);
    const reports = [...byNode.values(), this.#ownReport(project)];
    const sizes = this.#deps.templateSizes.list(project);
    const sum = (values: readonly number[]) => values.reduce((total, number) => total + number, 0);
    const ofKind = (kind: string) =>
      sum(sizes.map((size) => (size.kind === kind ? size.bytes : 0)));
    const disk = {
      sandboxes: sum(reports.map(({ sandbox_bytes }) => sandbox_bytes)),
      snapshots: ofKind("snapshot"),
      volumes: sum(reports.map(({ volume_bytes }) => volume_bytes)),
      templates: ofKind("template"),
      checkpoints: sum(reports.map(({ checkpoint_bytes }) => checkpoint_bytes)),
      uploads: sum(reports.map(({ upload_bytes }) => upload_bytes)),
      builds: sum(reports.map(({ build_bytes, cache_bytes }) => build_bytes + cache_bytes)),
    };
    return {
      project,
      limits,
      used: this.#total(project, reports),
      disk,
      unanswered: [...unanswered],
    };
  }

  /**
   * Measures the bytes that count for the project's disk limit. Above the limit, its cached build
   * steps are removed first.
   * @throws AppError sandbox_unavailable until this node knows its sandboxes
   */
  async measureDisk(project: string): Promise<number> {
    const { byNode } = await this.#dropCacheAndMeasure(project, 0, []);
    return this.#total(project, [...byNode.values(), this.#ownReport(project)]).disk_bytes;
  }

  /** Measures the disk quota that is free, counting cached build steps as free. */
  async measureFreeDisk(project: string | undefined): Promise<number> {
    if (project === undefined) return Infinity;
    const limit = findLimit(await this.#deps.projects.read(project), "disk_bytes");
    if (limit === undefined) return Infinity;
    const reports = [
      ...(await this.#measure(project, 0)).byNode.values(),
      this.#ownReport(project),
    ];
    const cached = reports.reduce((sum, { cache_bytes }) => sum + cache_bytes, 0);
    return limit - this.#total(project, reports).disk_bytes + cached;
  }

  #limitsDisk = (project: string): boolean =>
    findLimit(this.limits(project), "disk_bytes") !== undefined;

  /** Asks the other nodes, and measures this node meanwhile. Never rejects. */
  async #measure(project: string, ticket: number): Promise<Reports> {
    const own = this.#deps.findHoldings()?.measure(project);
    return (await Promise.all([this.#askOthers(project, ticket), own]))[0];
  }

  /**
   * Like `#measure`, after removing the cached build steps that keep the added holdings from
   * fitting: a cache must never be the reason for a refusal.
   */
  async #dropCacheAndMeasure(
    project: string,
    ticket: number,
    added: readonly Holding[],
  ): Promise<Reports> {
    const others = await this.#measure(project, ticket);
    const limit = findLimit(this.limits(project), "disk_bytes");
    if (limit === undefined || this.#deps.findHoldings() === undefined) return others;
    const { self } = this.#deps.members;
    const { disk_bytes: wanted } = this.#total(project, [
      ...others.byNode.values(),
      this.#ownReport(project, added),
    ]);
    let freed = 0;
    for (const [nodeId, report] of [...others.byNode, [self, this.#ownReport(project)] as const]) {
      const bytes = wanted - limit - freed;
      if (bytes <= 0 || report.cache_bytes === 0) continue;
      const dropping = this.#client.call(nodeId, "dropCache", { project, bytes });
      freed += (await dropping.catch(() => undefined))?.freed_bytes ?? 0;
    }
    return freed === 0 ? others : this.#askOthers(project, ticket);
  }

  #claimsOf(project: string): ProjectClaims {
    const claims = this.#claims.get(project) ?? new ProjectClaims(this.#deps.clock);
    this.#claims.set(project, claims);
    return claims;
  }

  /** Claims that arrive during one round of requests share the next round. */
  async #decideAll(project: string, known: Quota, claims: ProjectClaims): Promise<void> {
    claims.isDeciding = true;
    while (claims.waiting.length > 0) {
      const round = [...claims.waiting];
      const wantsDisk = round.some((claim) => namedResources(claim).includes("disk_bytes"));
      const others = await (wantsDisk && this.#limitsDisk(project)
        ? this.#dropCacheAndMeasure(
            project,
            this.#ticket,
            round.flatMap(({ holdings }) => holdings),
          )
        : this.#askOthers(project, this.#ticket));
      const quota = this.#deps.projects.find(project) ?? known;
      // Nothing is awaited from here on, so a report has each claim as waiting or as granted.
      for (const claim of round) {
        claims.waiting.shift();
        try {
          this.#assertFits(project, quota, claim, others);
          claim.grant(claims.grant(claim));
        } catch (error) {
          claim.refuse(error);
        }
      }
    }
    claims.isDeciding = false;
  }

  /** @throws AppError quota_exceeded */
  #assertFits(project: string, quota: Quota, claim: WaitingClaim, others: Reports): void {
    const { self } = this.#deps.members;
    const earlier = [...others.byNode].flatMap(([nodeId, { waiting }]) =>
      waiting.filter(({ ticket }) =>
        ticket === claim.ticket ? nodeId < self : ticket < claim.ticket,
      ),
    );
    const reports = [...others.byNode.values(), this.#ownReport(project)];
    const before = this.#total(project, reports);
    // An object that exists already, such as a template that is built again, needs only its growth.
    const grown = this.#ownReport(project, claim.holdings);
    const after = this.#total(project, [...others.byNode.values(), grown]);
    const requested: Partial<Record<keyof Amounts, number>> = {};
    for (const resource of namedResources(claim)) {
      const isStarts = resource === "starts_per_minute";
      requested[resource] = isStarts
        ? demandedAmounts(claim)[resource]
        : after[resource] - before[resource];
    }
    const frees = reports.flatMap(({ start_frees_in_ms: ms }) => ms ?? []);
    const refusal = findRefusal({
      project,
      quota,
      used: sumAmounts([before, ...earlier.map(({ amounts }) => amounts)]),
      requested,
      unanswered: others.unanswered,
      startFreesInMs: frees.length === 0 ? 0 : Math.min(...frees),
    });
    if (refusal !== undefined) throw refusal;
  }

  /** Adds the project's templates and snapshots, which belong to no node, to the nodes' reports. */
  #total(project: string, reports: readonly NodeReport[]): Amounts {
    const sizes = new Map<string, number>();
    const claimed = reports.flatMap(({ templates }) => templates);
    for (const { id, bytes } of [...this.#deps.templateSizes.list(project), ...claimed]) {
      sizes.set(id, Math.max(bytes, sizes.get(id) ?? 0));
    }
    const templates = [...sizes.values()].map((disk_bytes) => ({ disk_bytes }));
    return sumAmounts([...reports.map(({ used }) => used), ...templates]);
  }

  /** @throws AppError sandbox_unavailable until this node knows its sandboxes */
  #ownReport(project: string, added: readonly Holding[] = []): NodeReport {
    const holdings = this.#deps.findHoldings();
    if (holdings === undefined) {
      throw new AppError("sandbox_unavailable", "the node is still looking for its sandboxes");
    }
    const claims = this.#claimsOf(project);
    const recent = claims.recentTemplates();
    const written = (recent.size === 0 ? [] : this.#deps.templateSizes.list(project))
      .filter(({ id }) => recent.has(id))
      .map(({ id, bytes }) => templateHolding(id, bytes));
    const keys = new Set([...claims.listGranted(), ...added].map(({ key }) => key));
    return claims.report([...holdings.sum(project, keys), ...written, ...added]);
  }

  /** Never rejects. */
  async #askOthers(project: string, ticket: number): Promise<Reports> {
    const { members } = this.#deps;
    const byNode = new Map<string, NodeReport>();
    const unanswered: string[] = [];
    await Promise.all(
      members.others().map(async (nodeId) => {
        const report = await this.#client
          .call(nodeId, "report", { project, ticket })
          .catch(() => undefined);
        if (report === undefined) unanswered.push(nodeId);
        byNode.set(nodeId, report ?? this.#lastKnown(project, nodeId));
      }),
    );
    return { byNode, unanswered: unanswered.sort() };
  }

  #lastKnown(project: string, nodeId: string): NodeReport {
    const { inventory } = this.#deps;
    const isThere = ({ node_id }: { readonly node_id: string }) => node_id === nodeId;
    return reportHoldings([
      ...inventory
        .projectSandboxes(project)
        .filter(isThere)
        .map((sandbox) => sandboxHolding(sandbox)),
      ...inventory.projectVolumes(project).filter(isThere).map(volumeHolding),
    ]);
  }
}
