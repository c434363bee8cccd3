/**
 * Decides about the operator's templates that lack the field `shared`, which releases up to 0.5.0
 * share with all projects. A template that a project has used stays shared, and the others become
 * private. Such records come from data folders, from backups and from members of 0.5.0.
 *
 * Only its own node remembers a deleted sandbox, and that node may be down or not upgraded yet. So
 * each node looks for uses when it starts, and may still share what another node has made private.
 */
import {
  type Catalog,
  type Clock,
  type Finding,
  type Log,
  type LogicalValues,
  type SandboxService,
  type TemplateRecord,
  type TemplateService,
  eventProject,
  isInService,
  timestampNow,
  withSharing,
} from "../../domain/index.ts";
import { NOT_YET, RETRY, type WorkQueue } from "../../system/work/work-queue.ts";
import type { WorkQueues } from "../../system/work/work-queues.ts";
import { isUndecided, listRecordedUses } from "./template-uses.ts";

/** For this long, `doctor` lists a template that was made private, and a use may still turn up. */
const REVIEW_MS = 30 * 86_400_000;
const MAX_LISTED = 20;
/** Changes that share a flush and a round of votes. */
const AT_ONCE = 16;
const SHARE_COMMAND = "templatecenter tpl share TEMPLATE";

const isInReview = ({ shared, made_private }: TemplateRecord, nowMs: number): boolean =>
  shared === false && made_private !== undefined && nowMs - Date.parse(made_private.at) < REVIEW_MS;

/** `tpl unshare` at a member of 0.5.0 keeps `made_private`, and changes only `updated_at`. */
const mayShare = (template: TemplateRecord, nowMs: number): boolean =>
  isUndecided(template) ||
  (isInReview(template, nowMs) && template.made_private?.updated_at === template.updated_at);

interface SharingRecords {
  get(kind: "template", id: string): TemplateRecord | undefined;
  list<K extends "template" | "job" | "tag">(kind: K): Iterable<LogicalValues[K]>;
  /** @param change returns undefined to leave the record as it is */
  update(
    kind: "template",
    id: string,
    change: (current: TemplateRecord | undefined) => TemplateRecord | undefined,
  ): Promise<TemplateRecord | undefined>;
}

interface SandboxEvent {
  readonly data: Record<string, unknown>;
}

interface UpgradeDeps {
  readonly catalog: Pick<Catalog, "subscribe">;
  readonly clock: Clock;
  readonly log: Log;
  readonly queues: Pick<WorkQueues, "start">;
  readonly records: SharingRecords;
  readonly members: { others(): readonly string[] };
  readonly isUp: (nodeId: string) => boolean;
  readonly isInTouch: () => boolean;
  readonly hasProjects: () => boolean;
  readonly sandboxes: Pick<SandboxService, "list">;
  readonly sandboxHistory: {
    find(
      fits: (event: SandboxEvent) => boolean,
      options: { limit: number; isOldestFirst: boolean },
    ): Promise<readonly SandboxEvent[]>;
  };
}

/** @returns false if a member that is up has not listed its sandboxes */
async function shareUsed(deps: UpgradeDeps): Promise<boolean> {
  const { records, clock, log } = deps;
  const isOpen = (template?: TemplateRecord) => template && mayShare(template, clock.now());
  if (!deps.hasProjects() || ![...records.list("template")].some(isOpen)) return true;
  // The list also has the last day's deleted sandboxes, and the sandboxes of members that are down.
  const { items, unanswered = [] } = await deps.sandboxes.list({ cluster: true, all: true });
  const events = await deps.sandboxHistory.find(({ data }) => eventProject(data) !== undefined, {
    limit: Infinity,
    isOldestFirst: true,
  });
  const used = new Set([
    ...items.flatMap(({ project, template_id }) => (project === undefined ? [] : template_id)),
    ...events.map(({ data }) => String(data["template_id"])),
    ...listRecordedUses(records.list("template"), records.list("job"), records.list("tag")),
  ]);
  for (const usedId of used) {
    const template_id = records.get("template", usedId)?.variant_of ?? usedId;
    if (!isOpen(records.get("template", template_id))) continue;
    const written = await records.update("template", template_id, (current) =>
      current && isOpen(current) ? withSharing(current, true) : undefined,
    );
    if (written?.shared === true)
      log.info("a template stays shared, because a project has used it", { template_id });
  }
  return !unanswered.some(({ node_id }) => deps.isUp(node_id));
}

async function makePrivate(deps: UpgradeDeps, template_id: string): Promise<void> {
  const at = timestampNow(deps.clock);
  const written = await deps.records.update("template", template_id, (current) =>
    current && isUndecided(current)
      ? { ...current, shared: false, made_private: { at, updated_at: current.updated_at } }
      : undefined,
  );
  if (written?.made_private === undefined) return;
  const { display_name: name, image_info: image } = written;
  const text = `a template is now private, because no project has used it; to share it: ${SHARE_COMMAND}`;
  deps.log.info(text, { template_id, name, image });
}

/** A node without other members has shared the used templates when this resolves. */
export async function startSharingUpgrade(deps: UpgradeDeps): Promise<WorkQueue> {
  const { catalog, records } = deps;
  // The queue repeats this, and reports a failure.
  if (deps.members.others().length === 0) await shareUsed(deps).catch(() => undefined);
  const queue: WorkQueue = deps.queues.start({
    name: "template-sharing",
    retry: RETRY.bulk,
    watch: () => [
      catalog.subscribe(({ kind, id }) => {
        if (kind === "template" && isUndecided(records.get("template", id))) queue.add();
      }),
    ],
    list: () => [""],
    async run(_key, signal) {
      // A record that arrives later causes another run, which looks for its uses first.
      const undecided = [...records.list("template")].filter(isUndecided);
      const knowsRecords = deps.isInTouch();
      const knowsSandboxes = await shareUsed(deps);
      if (undecided.length > 0 && !(knowsRecords && knowsSandboxes)) return NOT_YET;
      while (undecided.length > 0) {
        signal.throwIfAborted();
        const batch = undecided.splice(-AT_ONCE);
        await Promise.all(batch.map(({ template_id }) => makePrivate(deps, template_id)));
      }
      return undefined;
    },
  });
  return queue;
}

/** Reports the templates that were made private, until the operator has decided about each. */
export function sharingFindings(
  { records, clock }: Pick<UpgradeDeps, "records" | "clock">,
  templates: Pick<TemplateService, "get">,
): Finding[] {
  const listed = [...records.list("template")]
    .filter((template) => isUndecided(template) || isInReview(template, clock.now()))
    .filter((template) => isInService(template) && template.purpose !== "empty");
  if (listed.length === 0) return [];
  const names = listed.slice(0, MAX_LISTED).map(({ template_id }) => {
    const { display_name, image_names = [] } = templates.get(template_id);
    const name = display_name || image_names[0];
    return name === undefined ? template_id : `${name} (${template_id})`;
  });
  const more = listed.length > MAX_LISTED ? `, and ${listed.length - MAX_LISTED} more` : "";
  return [
    {
      check: "sharing",
      result: "warn",
      detail: `private since the upgrade, because no project had used them: ${names.join(", ")}${more}`,
      fix: `share those that projects need: ${SHARE_COMMAND}; tpl unshare takes a template off this list`,
    },
  ];
}
