/**
 * Asks the members about a project in place of the nodes that have claims. Such a survey, plus each
 * claim since, is an upper bound of the project's use. Claims that fit under that bound are granted
 * without asking anyone. All others share the next survey, and their nodes decide exactly.
 *
 * The bound holds until another node makes a survey, and so grants claims that the bound lacks.
 * Each node therefore notes the latest survey that has reached it, and accepts no grant from an
 * earlier one.
 */
import {
  RESOURCES,
  findLimit,
  sumAmounts,
  toAmounts,
  type Amounts,
  type SandboxInfo,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { RpcRequest, RpcResponse } from "../rpc/protocol.ts";
import { namedResources } from "./claims.ts";
import { runningHolding, type Holding } from "./holdings.ts";
import type { NodeReport, Reports, quotaProtocol } from "./quota-rpc.ts";

type Method = typeof quotaProtocol.methods.arbitrate;

/** Guests write without a claim. A start relies on their last sizes only this long … */
const DISK_AGE_MS = 1_000;
/** … and only if they have left this much of the quota. */
const DISK_MARGIN_BYTES = 1024 ** 3;
/** Time between two surveys of a project for each member, which limits the arbiter's work. */
const PAUSE_PER_MEMBER_MS = 1;
/** Limits the memory of a bound that no limit ends. */
const MAX_HOLDINGS = 20_000;

export interface Survey extends Reports {
  readonly ticket: number;
}

export interface QuotaArbiterDeps extends NodeDeps<"clock" | "hub" | "members" | "liveness"> {
  readonly projects: { onChange(listener: (name: string) => void): () => void };
  /** Asks all members, this node included, under a new ticket. */
  readonly survey: (project: string) => Promise<Survey>;
  readonly total: (project: string, reports: readonly NodeReport[]) => Amounts;
  readonly getLatestSurvey: (project: string) => number;
}

interface Bound {
  readonly ticket: number;
  /** Monotonic time at which the survey began. */
  readonly atMs: number;
  readonly silent: readonly string[];
  used: Amounts;
  /** What was added since the survey, by key, so that a claim and its sandbox count once. */
  readonly holdings: Map<string, Partial<Amounts>>;
}

interface Project {
  bound?: Bound | undefined;
  /** Counts the events that end a bound, also the bound of a survey that is under way. */
  changes: number;
  running?: Promise<unknown> | undefined;
  next?: Promise<Survey> | undefined;
  endedAtMs: number;
}

export class QuotaArbiter {
  readonly #deps: QuotaArbiterDeps;
  readonly #projects = new Map<string, Project>();
  readonly #unsubscribe: readonly (() => void)[];

  constructor(deps: QuotaArbiterDeps) {
    this.#deps = deps;
    // A member that joins or returns has sandboxes that no survey has counted.
    const endAll = () => this.#projects.forEach(endBound);
    this.#unsubscribe = [
      deps.members.onChange(endAll),
      deps.liveness.onChange((_nodeId, state) => state === "alive" && endAll()),
      // Sandboxes have started without claims while the project had no limit.
      deps.projects.onChange((name) => {
        endBound(this.#projects.get(name));
        this.#projects.delete(name);
      }),
      // Some sandboxes run without a claim, such as those that continue after a reboot.
      deps.hub.subscribe(({ type, data }) => {
        if (type !== "sandbox" || data["status"] !== "RUNNING") return;
        const sandbox = data as SandboxInfo;
        const bound = this.#projects.get(sandbox.project ?? "")?.bound;
        if (bound !== undefined) add(bound, [runningHolding(sandbox)], 0);
      }),
    ];
  }

  async arbitrate(request: RpcRequest<Method>): Promise<RpcResponse<Method>> {
    const name = request.project;
    const project = this.#projects.getOrInsert(name, { changes: 0, endedAtMs: -Infinity });
    if (project.running !== undefined) await project.running;
    const { bound } = project;
    if (bound !== undefined && this.#isValid(bound, request)) {
      // A claim that does not fit counts too. The survey replaces the bound.
      add(bound, request.holdings, request.starts ?? 0);
      if (this.#fits(bound, request)) return { ticket: bound.ticket };
    }
    const { ticket, byNode, unanswered } = await (project.next ??= this.#survey(name, project));
    return { ticket, reports: [...byNode], unanswered: [...unanswered] };
  }

  stop(): void {
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
  }

  #isValid(bound: Bound, { project, node_id, latest_survey }: RpcRequest<Method>): boolean {
    const latest = Math.max(latest_survey, this.#deps.getLatestSurvey(project));
    return (
      latest <= bound.ticket &&
      !bound.silent.includes(node_id) &&
      bound.holdings.size < MAX_HOLDINGS
    );
  }

  #fits({ used, atMs }: Bound, request: RpcRequest<Method>): boolean {
    const holdings = request.holdings as readonly Holding[];
    return namedResources({ holdings, starts: request.starts }).every((resource) => {
      const limit = findLimit(request.limits, resource);
      if (limit === undefined) return true;
      if (resource !== "disk_bytes") return used[resource] <= limit;
      return (
        holdings.every(({ amounts }) => (amounts.disk_bytes ?? 0) === 0) &&
        this.#deps.clock.monotonic() - atMs < DISK_AGE_MS &&
        used.disk_bytes + DISK_MARGIN_BYTES <= limit
      );
    });
  }

  /** A survey serves only claims that have arrived before it began. */
  async #survey(name: string, project: Project): Promise<Survey> {
    const { clock, members, liveness, survey, total } = this.#deps;
    await project.running;
    const pauseMs = PAUSE_PER_MEMBER_MS * members.nodes().length;
    const leftMs = project.endedAtMs + pauseMs - clock.monotonic();
    if (leftMs > 0) await clock.sleep(leftMs);
    project.next = project.bound = undefined;
    const [atMs, { changes }] = [clock.monotonic(), project];
    const surveying = survey(name).then((result) => {
      const { ticket, byNode, unanswered: silent } = result;
      // A member that is up grants claims, also if it has not responded.
      if (changes !== project.changes || silent.some((nodeId) => liveness.isUp(nodeId)))
        return result;
      const reports = [...byNode.values()];
      const waiting = reports.flatMap((report) => report.waiting.map(({ amounts }) => amounts));
      const used = sumAmounts([total(name, reports), ...waiting]);
      project.bound = { ticket, atMs, silent, used, holdings: new Map() };
      return result;
    });
    project.running = Promise.allSettled([surveying]).then(() => {
      project.running = undefined;
      project.endedAtMs = clock.monotonic();
    });
    return surveying;
  }
}

function endBound(project: Project | undefined): void {
  if (project === undefined) return;
  project.bound = undefined;
  project.changes++;
}

function add(bound: Bound, holdings: readonly Holding[], starts: number): void {
  const used = { ...bound.used };
  used.starts_per_minute += starts;
  for (const { key, amounts } of holdings) {
    const before = bound.holdings.get(key) ?? {};
    const after = toAmounts((name) => Math.max(before[name] ?? 0, amounts[name] ?? 0));
    for (const name of RESOURCES) used[name] += after[name] - (before[name] ?? 0);
    if (bound.holdings.size < MAX_HOLDINGS) bound.holdings.set(key, after);
  }
  bound.used = used;
}
