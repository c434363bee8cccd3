/**
 * Deletes templates by the retention policy, with all checks of a manual deletion. The first
 * healthy member in rendezvous order announces them, and deletes them after they were due for the
 * whole grace period. The reasons to keep a template are checked again inside the change that
 * claims it.
 */
import {
  AppError,
  SCANNED_PER_TURN,
  candidateOrder,
  errorText,
  goesAt,
  graceInForce,
  policyInForce,
  slicesInTurns,
  noticeMs,
  type RetentionItem,
  type RetentionPolicy,
  type RetentionReport,
  type TemplateRecord,
} from "../../../domain/index.ts";
import { PullChecks, type PullCheckDeps } from "../artifacts/pull-checks.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { RefFactDeps } from "../refs/ref-facts.ts";
import type { Deletions } from "./deletions.ts";
import { RetentionGrace, isAnnounced } from "./retention-grace.ts";
import { planAll, planOne } from "./retention-plan.ts";
import type { Nodes } from "../records/nodes.ts";

/** An image that its registry has lost is due in every round, but the registry is asked less often. */
const RECHECK_MS = 3_600_000;

export interface RetentionDeps
  extends
    PullCheckDeps,
    NodeDeps<"clock" | "log" | "catalog" | "records" | "projectSuspensions">,
    Pick<RefFactDeps, "inventory" | "isUp"> {
  readonly nodes: Pick<Nodes, "all" | "self" | "isMember">;
  readonly deletions: Pick<Deletions, "remove">;
  /** Reason why this node may lack references; blank if it is up to date. */
  readonly whyOutOfTouch: () => string;
  /** Warning that a node's clock is too far off to judge ages; blank if there is none. */
  readonly clockWarning: () => string;
}

export interface RetentionOptions {
  readonly dryRun: boolean;
  /** Replaces the configured policy. */
  readonly policy?: Partial<RetentionPolicy>;
  readonly actor: string;
}

export interface Retention {
  /** Reports templates that could not be deleted, and continues with the others. */
  apply(options: RetentionOptions): Promise<RetentionReport>;
  /** Runs on the slow timer: announces due templates, and deletes them after the grace period. */
  pass(): Promise<void>;
}

export function createRetention(deps: RetentionDeps): Retention {
  const { records, nodes, deletions, whyOutOfTouch, clockWarning, clock, log } = deps;
  const grace = new RetentionGrace(deps);
  const planDeps = { ...deps, pullChecks: new PullChecks(deps, RECHECK_MS) };
  /** True after the wall clock was wrong. Announcements made by it are withdrawn first. */
  let isClockDoubted = false;
  const noticeBasis = (
    { keep_last, unused_ttl_ms }: RetentionPolicy,
    { last_used_at }: RetentionItem,
    graceMs = graceInForce(nodes.all()),
  ): string => `${keep_last}/${unused_ttl_ms}/${graceMs} ${last_used_at}`;

  const remove = async (
    item: RetentionItem,
    policy: RetentionPolicy,
    actor: string,
    isDue: (current: TemplateRecord, item: RetentionItem) => boolean = () => true,
  ) => {
    const { template_id: id } = item;
    const mayGo = (current: TemplateRecord) => {
      const now = planOne(deps, policy, current);
      const isSame = now !== undefined && isDue(current, now);
      const why = isSame ? now.kept_by : "it is used or has changed";
      if (current.protected === true || why === "") return;
      throw new AppError("template_protected", `template ${id} is kept: ${why}`);
    };
    try {
      await deletions.remove(id, { force: false, actor, mayGo });
      log.info("retention deleted a template", { template_id: id, reason: item.reason });
      return { ...item, deleted: true };
    } catch (error) {
      log.info("retention could not delete a template", { template_id: id, err: error });
      return { ...item, error: errorText(error) };
    }
  };

  /** Adds the planned time of deletion, if it was announced. */
  const withNotice = (item: RetentionItem, policy: RetentionPolicy): RetentionItem => {
    const record = records.get("template", item.template_id);
    const notice = record?.retention_notice;
    if (record === undefined || notice === undefined || item.kept_by !== "") return item;
    if (!isAnnounced(record, noticeBasis(policy, item), clock)) return item;
    return { ...item, announced_at: notice.announced_at, due_at: goesAt(notice) };
  };

  const apply: Retention["apply"] = async ({ dryRun, policy: requested, actor }) => {
    const policy = { ...policyInForce(nodes.all()), ...requested };
    const apart = whyOutOfTouch();
    const heldBack = apart || clockWarning();
    const report = {
      dry_run: dryRun,
      in_touch: apart === "",
      ...(heldBack === "" ? {} : { held_back: heldBack }),
      policy,
      grace_ms: graceInForce(nodes.all()),
    };
    const items: RetentionItem[] = [];
    for await (const some of slicesInTurns(
      clock,
      await planAll(planDeps, policy),
      SCANNED_PER_TURN,
    )) {
      for (const item of some) {
        const goes = !dryRun && report.in_touch && item.kept_by === "";
        items.push(goes ? await remove(item, policy, actor) : withNotice(item, policy));
      }
    }
    return { ...report, items };
  };

  const isDecider = (): boolean => {
    const able = nodes.all().filter((node) => node.healthy && !node.drained);
    const [first] = candidateOrder(
      "retention",
      able.map(({ node_id }) => node_id),
    );
    return first === nodes.self;
  };

  return {
    apply,
    async pass() {
      const isClockSet = grace.begin();
      const warning = clockWarning();
      isClockDoubted ||= isClockSet || warning !== "";
      if (!isDecider() || whyOutOfTouch() !== "") return grace.pause();
      if (isClockDoubted) {
        const isOver = await grace.withdraw(warning || "the clock of this host was set");
        isClockDoubted = !isOver || clockWarning() !== "";
        return;
      }
      const policy = policyInForce(nodes.all());
      const items = await planAll(planDeps, policy);
      const graceMs = graceInForce(nodes.all());
      const due = items
        .filter((item) => item.kept_by === "")
        .map((item) => ({
          item,
          basis: noticeBasis(policy, item, graceMs),
          graceMs: noticeMs(records.get("template", item.template_id), graceMs),
        }));
      const ids = new Set(due.map(({ item }) => item.template_id));
      await grace.withdraw("it is no longer due", ids);
      for (const item of await grace.count(due)) {
        await remove(item, policy, "retention", (current, now) =>
          isAnnounced(current, noticeBasis(policy, now), clock),
        );
      }
    },
  };
}
