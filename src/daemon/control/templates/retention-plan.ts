/**
 * Applies the rules of retention to the catalog. A template's fate depends on no others than those
 * of its line, so neither one deletion nor one turn has to judge them all.
 */
import {
  SCANNED_PER_TURN,
  groupBy,
  isActiveJob,
  isRetentionOff,
  lineOf,
  planRetention,
  type Catalog,
  type Clock,
  type RetentionItem,
  type RetentionPolicy,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { Nodes } from "../records/nodes.ts";
import type { Records } from "../records/records.ts";

interface PlanParts {
  readonly catalog: Catalog;
  readonly records: Records;
  readonly nodes: Pick<Nodes, "isMember">;
  readonly clock: Clock;
}

/** Templates with the same key have to be judged together. */
const keyOf = (policy: RetentionPolicy, template: TemplateRecord): string =>
  policy.keep_last > 0 ? lineOf(template) : template.template_id;

/** Judges one template by the state of this moment. */
export function planOne(
  parts: PlanParts,
  policy: RetentionPolicy,
  template: TemplateRecord,
): RetentionItem | undefined {
  const key = keyOf(policy, template);
  const line = [...parts.records.list("template")].filter((one) => keyOf(policy, one) === key);
  return planRetention(policy, sightOf(parts, line)).find(
    (one) => one.template_id === template.template_id,
  );
}

/** Judges all templates over several turns. Oldest first. */
export async function planAll(parts: PlanParts, policy: RetentionPolicy): Promise<RetentionItem[]> {
  if (isRetentionOff(policy)) return [];
  const lines = groupBy([...parts.records.list("template")], (one) => keyOf(policy, one));
  const planned: RetentionItem[][] = [];
  const some: TemplateRecord[] = [];
  for (const line of lines.values()) {
    for (const template of line) some.push(template);
    if (some.length < SCANNED_PER_TURN) continue;
    await parts.clock.sleep(0);
    planned.push(planRetention(policy, sightOf(parts, some.splice(0))));
  }
  const rest = planRetention(policy, sightOf(parts, some));
  return [...planned.flat(), ...rest].sort((a, b) => (a.created_at < b.created_at ? -1 : 1));
}

function sightOf(
  { catalog, records, nodes, clock }: PlanParts,
  templates: readonly TemplateRecord[],
) {
  const active = new Set<string>();
  for (const job of records.list("job")) if (isActiveJob(job)) active.add(job.template_id);
  return {
    templates,
    tags: records.list("tag"),
    use(id: string) {
      const use = { count: 0, lastUsedAt: "", saidAt: [] as string[] };
      for (const { owner, value } of catalog.list("refs", { id })) {
        if (value === undefined || !nodes.isMember(owner)) continue;
        const { count, last_used_at: at = "" } = value;
        use.count += count;
        use.saidAt.push(at);
        if (at > use.lastUsedAt) use.lastUsedAt = at;
      }
      return use;
    },
    hasActiveJob: (id: string) => active.has(id),
    now: clock.now(),
  };
}
