/**
 * Decides whether a project may get more, without a quorum.
 *
 * A node first notes a claim with a ticket, and then asks the arbiter. Unless the claim clearly fits,
 * the arbiter makes a **survey**: it asks all members what the project has there. Without an arbiter,
 * the node makes the survey itself. The node counts the members' objects, their granted claims, and
 * their waiting claims with an earlier ticket. A member that was asked gives only later tickets from
 * then on (a Lamport clock). So of any two claims the later one counts the earlier one, and nodes
 * that reach each other never exceed a limit together. A member that does not respond counts with
 * what the inventory has of it.
 */
import {
  AppError,
  findLimit,
  findRefusal,
  sumAmounts,
  type Amounts,
  type Quota,
  type QuotaStatus,
  quotaSchema,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { ListArbiters } from "../inventory/arbiters.ts";
import type { RpcHandlers } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc, type RpcClient } from "../rpc/rpc.ts";
import {
  ProjectClaims,
  demandedAmounts,
  joinDemands,
  namedResources,
  type Claim,
  type Demand,
  type WaitingClaim,
} from "./claims.ts";
import { templateHolding, type Holding } from "./holdings.ts";
import { QuotaArbiter, type QuotaArbiterDeps, type Survey } from "./quota-arbiter.ts";
import { quotaProtocol, type NodeReport, type Reports } from "./quota-rpc.ts";
import { askMembers, type SurveyDeps, type SurveyOptions } from "./surveys.ts";
import type { TemplateSizes } from "./template-sizes.ts";

/** The arbiter waits this long for a member. The nodes with the claims then ask that member again. */
const ARBITER_WAIT_MS = 1_000;
/** After the arbiter, its successor is asked, which may still reach the arbiter. */
const ASKED_ARBITERS = 2;

export interface QuotaDeps
  extends SurveyDeps, NodeDeps<"clock" | "hub" | "transport" | "members" | "liveness"> {
  readonly listArbiters: ListArbiters;
  readonly projects: QuotaArbiterDeps["projects"] & {
    find(name: string): Quota | undefined;
    read(name: string): Promise<Quota>;
  };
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

export const NO_CLAIM: Claim = { done: () => undefined, cancel: () => undefined };

export class Quotas {
  readonly #deps: QuotaDeps;
  readonly #client: RpcClient<typeof quotaProtocol.methods>;
  readonly #claims = new Map<string, ProjectClaims>();
  readonly #arbiter: QuotaArbiter;
  #ticket = 0;

  constructor(deps: QuotaDeps) {
    this.#deps = deps;
    this.#arbiter = new QuotaArbiter({
      ...deps,
      survey: (project) => this.#surveyAll(project),
      total: (project, reports) => this.#total(project, reports),
      getLatestSurvey: (project) => this.#claimsOf(project).latestSurvey,
    });
    const handlers: RpcHandlers<typeof quotaProtocol.methods> = {
      report: async ({ project, ticket }) => {
        // A question without a ticket is about the present use, and not about a claim.
        if (ticket > 0) this.#noteSurvey(project, ticket);
        if (ticket === 0 || this.#limitsDisk(project)) await deps.findHoldings()?.measure(project);
        return this.#ownReport(project);
      },
      arbitrate: (request) => {
        this.#ticket = Math.max(this.#ticket, request.ticket);
        return this.#arbiter.arbitrate(request);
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
    const ticket = this.#takeTicket();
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
    const { byNode } = await this.#dropCache(project, 0, await this.#measure(project, 0), []);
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

  stop(): void {
    this.#arbiter.stop();
  }

  /** The time keeps tickets rising over a restart. Otherwise clocks play no part. */
  #takeTicket(): number {
    return (this.#ticket = Math.max(this.#ticket + 1, Math.floor(this.#deps.clock.now())));
  }

  #noteSurvey(project: string, ticket: number): void {
    const claims = this.#claimsOf(project);
    claims.noteSurvey(ticket);
    this.#ticket = Math.max(this.#ticket, claims.latestSurvey);
  }

  #limitsDisk = (project: string): boolean =>
    findLimit(this.limits(project), "disk_bytes") !== undefined;

  /** Asks the other nodes, and measures this node meanwhile. Never rejects. */
  async #measure(project: string, ticket: number): Promise<Reports> {
    const own = this.#deps.findHoldings()?.measure(project);
    return (await Promise.all([this.#askOthers(project, ticket), own]))[0];
  }

  /**
   * Removes the cached build steps that keep the added holdings from fitting: a cache must never be
   * the reason for a refusal. @returns the other nodes' reports after that
   */
  async #dropCache(
    project: string,
    ticket: number,
    others: Reports,
    added: readonly Holding[],
  ): Promise<Reports> {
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
      const getQuota = () => this.#deps.projects.find(project) ?? known;
      const verdict = await this.#ask(project, getQuota(), joinDemands(round));
      // A survey since the arbiter's may have left these claims out, because of their tickets.
      if ("fitsAt" in verdict && verdict.fitsAt < claims.latestSurvey) continue;
      // Nothing is awaited from here on, so a report has each claim as waiting or as granted.
      for (const claim of round) {
        claims.waiting.shift();
        try {
          if ("byNode" in verdict) this.#assertFits(project, getQuota(), claim, verdict);
          claim.grant(claims.grant(claim));
        } catch (error) {
          claim.refuse(error);
        }
      }
    }
    claims.isDeciding = false;
  }

  /**
   * Never rejects.
   * @returns the other nodes' reports, or the ticket of the survey after which the demand fits
   */
  async #ask(
    project: string,
    limits: Quota,
    demand: Demand,
  ): Promise<Reports | { fitsAt: number }> {
    const { members, findHoldings } = this.#deps;
    const { response, silent } = await this.#askArbiter(project, limits, demand);
    if (response !== undefined && response.reports === undefined)
      return { fitsAt: response.ticket };
    const known = new Map(response?.reports);
    known.delete(members.self);
    // This node may reach a member that the arbiter does not.
    const missing = members
      .others()
      .filter((nodeId) => !known.has(nodeId) || response?.unanswered?.includes(nodeId));
    const wantsDisk = namedResources(demand).includes("disk_bytes") && this.#limitsDisk(project);
    const [others] = await Promise.all([
      this.#askOthers(project, this.#ticket, { nodeIds: missing, known, silent }),
      wantsDisk && findHoldings()?.measure(project),
    ]);
    return wantsDisk ? this.#dropCache(project, this.#ticket, others, demand.holdings) : others;
  }

  /** `silent` are the arbiters that have not responded. */
  async #askArbiter(project: string, limits: Quota, { holdings, starts }: Demand) {
    const silent: string[] = [];
    for (const arbiter of this.#deps.listArbiters().slice(0, ASKED_ARBITERS)) {
      const response = await this.#client
        .call(arbiter, "arbitrate", {
          project,
          node_id: this.#deps.members.self,
          ticket: this.#ticket,
          latest_survey: this.#claimsOf(project).latestSurvey,
          limits: quotaSchema.parse(limits),
          holdings,
          starts,
        })
        .catch(() => undefined);
      if (response !== undefined) return { response, silent };
      silent.push(arbiter);
    }
    return { silent: [] };
  }

  /** @throws AppError sandbox_unavailable until this node knows its sandboxes */
  async #surveyAll(project: string): Promise<Survey> {
    const ticket = this.#takeTicket();
    const [{ byNode, unanswered }] = await Promise.all([
      this.#askOthers(project, ticket, { timeoutMs: ARBITER_WAIT_MS }),
      this.#limitsDisk(project) && this.#deps.findHoldings()?.measure(project),
    ]);
    const all = new Map(byNode).set(this.#deps.members.self, this.#ownReport(project));
    return { ticket, byNode: all, unanswered };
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
  #askOthers(project: string, ticket: number, options: SurveyOptions = {}): Promise<Reports> {
    // Completing the arbiter's survey is no new survey, because that survey has the claims.
    if (ticket > 0 && (options.known?.size ?? 0) === 0) this.#noteSurvey(project, ticket);
    return askMembers(this.#deps, this.#client, { project, ticket }, options);
  }
}
