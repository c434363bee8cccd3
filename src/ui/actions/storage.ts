/** The actions that free disk space: garbage collection and retention. */
import { AppError, type GcReport, type RetentionReport } from "../../domain/index.ts";
import { count, formatSize, parseTime } from "../frame/format.ts";
import { unlessRefused } from "../models/lookups.ts";
import {
  RETENTION_INPUTS,
  previewRetention,
  readPolicy,
  retentionEffects,
} from "../models/retention.ts";
import { type Action, noSubject } from "./action.ts";

type Report = Pick<GcReport, "in_touch" | "held_back">;

const findHeldBack = ({ in_touch, held_back = "see Doctor" }: Report): string | undefined =>
  in_touch ? undefined : `nothing can be deleted now: ${held_back}`;

/** The API reports its failures in a successful response. @throws AppError with the first */
function assertComplete(report: Report, errors: readonly (string | undefined)[]): void {
  const failed = errors.filter((error) => error !== undefined);
  const reason =
    findHeldBack(report) ??
    (failed[0] && `${count(failed.length, "deletion")} failed: ${failed[0]}`);
  const meta = { hint: "Send the form again when that cause is gone." };
  if (reason !== undefined) throw new AppError("wrong_status", reason, { meta });
}

const countRemoved = ({ items }: GcReport): number =>
  items.filter(({ step }) => step === "release" || step === "forget").length;

const collect: Action<undefined, GcReport> = {
  on: noSubject("storage"),
  path: "/storage/collect",
  route: "POST /v1/gc",
  isForOperators: true,
  label: "Collect garbage",
  tone: "danger",
  async describe(_none, { services, caller, now }) {
    const context = { requestId: "", actor: caller.actor };
    const plan = await services.artifacts.collectGarbage({ dryRun: true }, context);
    const removed = countRemoved(plan);
    const files = plan.orphans.filter(
      ({ due_at, kept }) => kept === undefined && (parseTime(due_at) ?? Infinity) <= now,
    );
    return {
      title: "Run garbage collection now?",
      effects: [
        `${count(removed, "artifact")} whose grace period is over and ${count(files.length, "orphan file")} are removed now, on all nodes.`,
        "So are unused base snapshots, and the space of files that guests have deleted is freed.",
        `${count(plan.items.length - removed, "artifact stays until its", "artifacts stay until their")} grace period ends.`,
        "Artifacts that a template, snapshot or job refers to stay.",
      ],
      obstacle: findHeldBack(plan),
    };
  },
  toRequest: () => ({ body: undefined }),
  done(report) {
    const { items, orphans, unanswered, trimmed_bytes: trimmed } = report;
    assertComplete(
      report,
      [...items, ...orphans].map(({ error }) => error),
    );
    const files = orphans.filter(({ removed }) => removed).length;
    return [
      `Garbage collection removed ${count(countRemoved(report), "artifact")} and ${count(files, "orphan file")}.`,
      ...(trimmed === undefined
        ? []
        : [`It freed ${formatSize(trimmed)} of guests' deleted files.`]),
      ...unanswered.map(({ node_id }) => `${node_id} did not respond.`),
    ].join(" ");
  },
};

const applyRetention: Action<undefined, RetentionReport> = {
  on: noSubject("storage", "/ui/storage/retention"),
  path: "/storage/retention/apply",
  route: "POST /v1/retention",
  isForOperators: true,
  label: "Delete these now",
  tone: "danger",
  async describe(_none, visitor, values) {
    const policy = unlessRefused(() => readPolicy(values));
    const report = policy && (await previewRetention(visitor, policy));
    return {
      title: "Delete the listed templates?",
      effects: report ? retentionEffects(report) : ["The rule has an error."],
      verb: "Delete them",
      // The API reads the texts themselves, as it does for the command.
      inputs: RETENTION_INPUTS.map(({ name, label, hint }) => ({
        name,
        label,
        hint,
        kind: "hidden",
      })),
      initial: values,
      obstacle: report && findHeldBack(report),
    };
  },
  toRequest: (fields) => ({ body: undefined, query: fields as Record<string, string> }),
  done(report) {
    assertComplete(
      report,
      report.items.map(({ error }) => error),
    );
    const deleted = report.items.filter((item) => item.deleted).length;
    return `Retention deleted ${count(deleted, "template")}.`;
  },
};

export const STORAGE_ACTIONS = { collect, applyRetention };
