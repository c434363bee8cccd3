/** Quotas: the limits of a project, and the rule that compares a request with them. */
import { z } from "zod";
import { formatBytes } from "../base/bytes.ts";
import { durationText } from "../base/duration.ts";
import { AppError } from "../base/errors.ts";

const MIB = 1024 ** 2;
const TEN_YEARS_S = 10 * 365 * 86_400;

const limit = (description: string, min = 0, max = Number.MAX_SAFE_INTEGER) =>
  z
    .number()
    .int()
    .min(min)
    .max(max)
    .nullable()
    .optional()
    .describe(`${description}; null: no limit`);

export const quotaSchema = z.object({
  max_sandboxes: limit("sandboxes that run at once in the cluster"),
  max_memory_mib: limit("sum of the memory sizes of the project's running sandboxes"),
  max_cpus: limit("sum of the processors of the project's running sandboxes"),
  max_disk_bytes: limit(
    "size of the project's sandboxes, checkpoints, snapshots, volumes, templates, uploads and builds",
  ),
  max_lifetime_s: limit("time that one sandbox may run, over all its resumes", 1, TEN_YEARS_S),
  max_paused_s: limit("time after which a paused sandbox is deleted", 1, TEN_YEARS_S),
  max_networks: limit("number of private networks"),
  max_starts_per_minute: limit("starts, copies and resumes within any 60 seconds"),
});
export type Quota = z.infer<typeof quotaSchema>;

const amount = z.number().nonnegative();

/** What a project has, or asks for, of each limit that adds up over the cluster. */
export const amountsSchema = z.object({
  sandboxes: amount,
  memory_mib: amount,
  cpus: amount,
  disk_bytes: amount,
  starts_per_minute: amount,
});
export type Amounts = Readonly<z.infer<typeof amountsSchema>>;
export type Resource = keyof Amounts;
export const RESOURCES = amountsSchema.keyof().options;

export const START_WINDOW_MS = 60_000;

export const toAmounts = (read: (resource: Resource) => number | undefined): Amounts =>
  Object.fromEntries(RESOURCES.map((resource) => [resource, read(resource) ?? 0])) as Amounts;

export const sumAmounts = (all: readonly Partial<Amounts>[]): Amounts =>
  toAmounts((resource) => all.reduce((sum, amounts) => sum + (amounts[resource] ?? 0), 0));

export const findLimit = (quota: Quota, resource: Resource): number | undefined =>
  quota[`max_${resource}`] ?? undefined;

export const quotaStatusSchema = z.object({
  project: z.string(),
  limits: quotaSchema,
  used: amountsSchema.extend({ networks: amount.optional() }),
  disk: z
    .object({
      sandboxes: amount,
      snapshots: amount,
      volumes: amount,
      templates: amount,
      checkpoints: amount,
      uploads: amount,
      builds: amount.describe("guests of builds, and cached steps"),
    })
    .describe("disk_bytes divided by kind; any remainder is reserved for operations in progress"),
  unanswered: z
    .array(z.string())
    .describe("nodes that did not respond; they count with their last known sandboxes and volumes"),
});
export type QuotaStatus = z.infer<typeof quotaStatusSchema>;

const count = (noun: string) => (value: number) => `${value} ${noun}${value === 1 ? "" : "s"}`;

const FORMATS: Readonly<Record<Resource, (value: number) => string>> = {
  sandboxes: (value) => `${value} running ${value === 1 ? "sandbox" : "sandboxes"}`,
  memory_mib: (value) => `${formatBytes(value * MIB)} of memory`,
  cpus: count("processor"),
  disk_bytes: (value) => `${formatBytes(value)} of disk`,
  starts_per_minute: (value) => `${count("start")(value)} a minute`,
};

const FREE_RUNNING = "pause or delete sandboxes";
const HINTS: Readonly<Record<Resource, string>> = {
  sandboxes: FREE_RUNNING,
  memory_mib: FREE_RUNNING,
  cpus: FREE_RUNNING,
  disk_bytes: "delete sandboxes, snapshots, volumes, templates or uploads",
  starts_per_minute: "try again later",
};

export interface QuotaCheck {
  readonly project: string;
  readonly quota: Quota;
  readonly used: Amounts;
  /** Only these resources are checked. With 0, the project must not be above that limit. */
  readonly requested: Partial<Amounts>;
  /** Nodes that count with their last known use. */
  readonly unanswered?: readonly string[];
  /** Time until the oldest start leaves the window. */
  readonly startFreesInMs?: number;
}

/** @returns the refusal, which names the first limit that the request would exceed */
export function findRefusal(check: QuotaCheck): AppError | undefined {
  const { project, quota, unanswered = [], startFreesInMs = 0 } = check;
  for (const resource of RESOURCES) {
    const [max, requested] = [findLimit(quota, resource), check.requested[resource]];
    const used = check.used[resource];
    if (max === undefined || requested === undefined || used + requested <= max) continue;
    const format = FORMATS[resource];
    const needs = requested === 0 ? "" : `, and this needs ${format(requested)}`;
    const silent =
      unanswered.length === 0
        ? ""
        : `; the use includes the last known one of ${unanswered.join(", ")}, which did not respond`;
    const canWait = resource === "starts_per_minute" && requested <= max;
    const meta = {
      project,
      quota: `max_${resource}`,
      limit: max,
      used,
      requested,
      hint: requested > max ? "ask for less, or for a higher limit" : HINTS[resource],
      ...(canWait ? { retry_after_s: Math.max(1, Math.ceil(startFreesInMs / 1_000)) } : {}),
    };
    const message = `project ${project} may have ${format(max)} (max_${resource}); it has ${format(used)}${needs}${silent}`;
    return new AppError("quota_exceeded", message, { meta });
  }
  return undefined;
}

/** @param what says what exceeds the lifetime */
export function lifetimeRefusal(
  project: string,
  limitS: number,
  what: string,
  amounts: { readonly used?: number; readonly requested?: number },
): AppError {
  const message = `a sandbox of project ${project} may run for ${durationText(limitS)} (max_lifetime_s); ${what}`;
  const meta = { project, quota: "max_lifetime_s", limit: limitS, ...amounts };
  return new AppError("quota_exceeded", message, { meta });
}
