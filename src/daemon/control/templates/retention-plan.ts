/**
 * Applies the rules of retention to the catalog. A template is compared only with the last one that
 * its line keeps, so neither one deletion nor one turn has to judge them all.
 */
import {
  type RetentionItem,
  type RetentionPolicy,
  SCANNED_PER_TURN,
  TAGS_BY_TEMPLATE,
  type TemplateRecord,
  isDerived,
  isImage,
  isRetentionOff,
  limitOfLine,
  lineKey,
  listVariantIds,
  planRetention,
  slicesInTurns,
  suspendedUntilMs,
  withoutFields,
} from "../../../domain/index.ts";
import { whyIrreplaceable, type IrreplaceableDeps } from "../artifacts/irreplaceable-files.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { listRefFacts, type RefFactDeps } from "../refs/ref-facts.ts";
import { listActiveJobs } from "../records/records.ts";

type PlanDeps = RefFactDeps & NodeDeps<"clock" | "records" | "projectSuspensions">;

/** Judges one template by the state of this moment. */
export function planOne(
  deps: PlanDeps,
  policy: RetentionPolicy,
  { template_id: id }: TemplateRecord,
): RetentionItem | undefined {
  const template = deps.records.get("template", id);
  return template && judge(deps, policy, template);
}

function judge(
  deps: PlanDeps,
  policy: RetentionPolicy,
  template: TemplateRecord,
): RetentionItem | undefined {
  const key = lineKey(template);
  const all = policy.keep_last > 0 ? [...deps.records.list("template")] : [];
  const line = all.filter(
    (template) => template.variant_of === undefined && lineKey(template) === key,
  );
  const limits = new Map([[key, limitOfLine(policy, line, deps.clock.now()) ?? ""]]);
  return planRetention(policy, retentionInput(deps, [template]), limits)[0];
}

/**
 * Nobody has asked for the expiry of an image, so it applies only to an image that can return. The
 * cluster's policy still applies to the others.
 */
async function keepIrreplaceable(
  deps: PlanDeps & IrreplaceableDeps,
  policy: RetentionPolicy,
  item: RetentionItem,
): Promise<RetentionItem> {
  const template = deps.records.get("template", item.template_id);
  if (item.kept_by !== "" || template?.expire_after_s === undefined) return item;
  if (!isImage(template) || isDerived(template)) return item;
  const why = await whyIrreplaceable(deps, template);
  if (why === undefined) return item;
  return (
    judge(deps, policy, withoutFields(template, "expire_after_s")) ?? { ...item, kept_by: why }
  );
}

/** Judges all templates over several turns. Oldest first. */
export async function planAll(
  deps: PlanDeps & IrreplaceableDeps,
  policy: RetentionPolicy,
): Promise<RetentionItem[]> {
  const { records, clock } = deps;
  const isOff = isRetentionOff(policy);
  const templates = [...records.list("template")].filter(
    (template) =>
      template.variant_of === undefined && (!isOff || template.expire_after_s !== undefined),
  );
  const limits = new Map<string, string>();
  const lines = policy.keep_last > 0 ? Map.groupBy(templates, lineKey) : [];
  for await (const some of slicesInTurns(clock, lines, SCANNED_PER_TURN)) {
    for (const [key, line] of some) limits.set(key, limitOfLine(policy, line, clock.now()) ?? "");
  }
  const planned: RetentionItem[] = [];
  for await (const some of slicesInTurns(clock, templates, SCANNED_PER_TURN)) {
    for (const item of planRetention(policy, retentionInput(deps, some), limits))
      planned.push(await keepIrreplaceable(deps, policy, item));
  }
  return planned.sort((a, b) => (a.created_at < b.created_at ? -1 : 1));
}

function retentionInput(deps: PlanDeps, templates: readonly TemplateRecord[]) {
  const { records, clock } = deps;
  const active = new Set<string>();
  for (const job of listActiveJobs(records)) active.add(job.template_id);
  return {
    templates,
    tags: new Set(
      templates.flatMap(({ template_id }) => records.index(TAGS_BY_TEMPLATE).list(template_id)),
    ),
    findTemplate: (id: string) => records.get("template", id),
    use(id: string) {
      const use = { count: 0, lastUsedAt: "", saidAt: [] as string[] };
      const ids = [id, ...listVariantIds(records.get("template", id))];
      for (const { value } of ids.flatMap((id) => [...listRefFacts(deps, id)])) {
        const { count, last_used_at: at = "" } = value;
        use.count += count;
        use.saidAt.push(at);
        if (at > use.lastUsedAt) use.lastUsedAt = at;
      }
      return use;
    },
    hasActiveJob: (id: string) => active.has(id),
    suspendedUntilMs: (template: TemplateRecord) =>
      suspendedUntilMs(deps.projectSuspensions?.find(template)),
    now: clock.now(),
  };
}
