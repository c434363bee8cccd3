/** Changes tags, names, labels and protection of templates, without creating anything again. */
import {
  AppError,
  buildOf,
  claimName,
  isForgotten,
  isNameOf,
  nameSchema,
  promoteTag,
  relabel,
  rollbackTag,
  timestampNow,
  type CallContext,
  type Clock,
  type Commands,
  type JobRecord,
  type Queries,
  type Random,
  type TagChange,
  type TagRecord,
  type TemplateInfo,
  type TemplateRecord,
} from "../../../domain/index.ts";
import { withoutRecord } from "../jobs/find-jobs.ts";
import type { Records } from "../records/records.ts";

export interface TagDeps {
  readonly records: Records;
  readonly queries: Pick<Queries, "template" | "tag">;
  readonly clock: Clock;
  readonly random: Random;
}

export type TagCommands = Pick<
  Commands,
  | "promoteTag"
  | "rollbackTag"
  | "deleteTag"
  | "renameTemplate"
  | "labelTemplate"
  | "protectTemplate"
>;

/** A user who puts a tag back after a move that got no response relies on it staying there. */
const FINAL = { everywhere: true } as const;

export function createTags(deps: TagDeps): TagCommands {
  const { records, queries, clock, random } = deps;
  const now = () => timestampNow(clock);
  const changeOf = (name: string, { actor }: CallContext, expected?: string | null): TagChange => ({
    name,
    id: random.uuid(),
    actor,
    at: now(),
    expected: typeof expected === "string" ? idOf(queries, expected) : expected,
  });
  const write = async (
    name: string,
    change: (tag: TagRecord | undefined) => TagRecord | undefined,
  ): Promise<TagRecord> => {
    const tag = await records.update("tag", name, change, FINAL);
    if (tag !== undefined) return tag;
    throw new AppError("tag_not_found", `tag ${name} is gone`);
  };
  return {
    async promoteTag(name, request, context) {
      assertName(name, "/name");
      const id = await assertServes(deps, request.template_id);
      const change = changeOf(name, context, request.expected_template_id);
      return write(name, (current) => promoteTag(current, id, change));
    },
    async rollbackTag(name, request, context) {
      const change = changeOf(name, context, request.expected_template_id);
      return write(name, (current) => {
        const next = rollbackTag(current, change);
        if (next !== undefined) queries.template(next.template_id);
        return next;
      });
    },
    async deleteTag(name) {
      queries.tag(name);
      await releaseName(records, name, now());
    },
    async renameTemplate(idOrName, name, context) {
      const { template_id: id } = queries.template(idOrName);
      const { kind, display_name: before = "" } =
        records.get("template", id) ?? absent(records, id);
      // Several snapshots may have the same name.
      if (kind === "snapshot") return edit(deps, id, () => ({ display_name: name }));
      if (name !== "") await takeName(records, id, changeOf(name, context));
      const edited = await edit(deps, id, () => ({ display_name: name }));
      if (before !== "" && before !== name && isNameOf(records.get("tag", before), id)) {
        await releaseName(records, before, now());
      }
      return edited;
    },
    labelTemplate: (idOrName, request) =>
      edit(deps, idOrName, ({ labels }) => ({ labels: relabel(labels, request) })),
    protectTemplate: (idOrName, isProtected) =>
      edit(deps, idOrName, () => ({ protected: isProtected })),
  };
}

/** A deleted template is only known by its id. */
function idOf(queries: TagDeps["queries"], idOrName: string): string {
  try {
    return queries.template(idOrName).template_id;
  } catch {
    return idOrName;
  }
}

/** Returns the template's id. @throws AppError template_not_found, template_has_no_ready_replica */
async function assertServes({ records, queries }: TagDeps, idOrName: string): Promise<string> {
  const { template_id: id, status: known } = queries.template(idOrName);
  // Reads from a quorum, because the template may be about to be deleted.
  const { status = known } = (await records.read("template", id)) ?? {};
  if (status === "READY" || status === "PARTIALLY_READY") return id;
  throw new AppError(
    "template_has_no_ready_replica",
    `template ${id} is ${status}: a tag cannot point to it`,
    { meta: { template_id: id, status } },
  );
}

/** @throws AppError template_not_found, template_attempt_in_progress while it is being deleted */
async function edit(
  { records, queries, clock }: TagDeps,
  idOrName: string,
  change: (template: TemplateRecord) => Partial<TemplateRecord>,
): Promise<TemplateInfo> {
  const { template_id: id } = queries.template(idOrName);
  const at = timestampNow(clock);
  const written = await records.update("template", id, (current) => {
    if (current?.status === "DELETING") {
      throw new AppError("template_attempt_in_progress", `${id} is being deleted`);
    }
    return current && { ...current, ...change(current), updated_at: at };
  });
  return queries.template(written?.template_id ?? absent(records, id));
}

/** @throws AppError template_not_found */
function absent(records: Records, id: string): never {
  throw withoutRecord(records, id);
}

/** @throws AppError invalid_request, name_taken when another template has the name */
async function takeName(records: Records, id: string, change: TagChange): Promise<void> {
  const { name } = change;
  assertName(name, "/alias");
  const taken = (by: string) =>
    new AppError("name_taken", `${name} is the name of ${by}`, { meta: { template_id: by } });
  // Templates from early catalogs have names without a record.
  const bearer = [...records.list("template")].find(
    ({ kind, display_name, status }) =>
      kind === "template" && display_name === name && /READY$/.test(status),
  );
  const take = (current: TagRecord | undefined) => {
    const holder = current?.template_id ?? bearer?.template_id ?? id;
    if (holder !== id && records.get("template", holder) !== undefined) throw taken(holder);
    return promoteTag(current, id, change);
  };
  await records.update("tag", name, take, FINAL);
}

/** Releases the name. Older templates of that name don't get it back. */
async function releaseName(records: Records, name: string, at: string): Promise<void> {
  for (const { template_id: id, kind, display_name } of [...records.list("template")]) {
    if (kind !== "template" || display_name !== name) continue;
    await records.update("template", id, (current) =>
      current?.display_name === name ? { ...current, display_name: "", updated_at: at } : undefined,
    );
  }
  await records.update("tag", name, (current) => (current ? null : undefined), FINAL);
}

/**
 * Gives the job's name to its template before the template becomes READY.
 * @returns the reason if the name was refused, otherwise blank
 */
export async function claimTemplateName(
  records: Records,
  job: JobRecord,
  { template_id: id, display_name: name = "" }: TemplateRecord,
  at: string,
): Promise<string> {
  if (name === "") return "";
  const change = { name, id: job.job_id, actor: `job:${job.job_id}`, at, askedAt: job.created_at };
  const isRedo = job.operation === "REDO";
  const tag = await records.update("tag", name, (current) =>
    claimName(current, id, change, isRedo),
  );
  return isNameOf(tag, id) ? "" : `the name ${name} stays with ${tag?.template_id ?? ""}`;
}

/** Points the tags that a build requested to its template. A redo changes no tags. */
export async function claimTags(records: Records, job: JobRecord, at: string): Promise<void> {
  if (job.operation === "REDO") return;
  const { job_id: id, template_id: templateId } = job;
  for (const name of buildOf(job)?.tags ?? []) {
    const change = { name, id, actor: `job:${id}`, at };
    await records.update("tag", name, (current) => promoteTag(current, templateId, change));
  }
}

/**
 * Deletes tags without any existing template. Reads from a quorum, because this node may not know a
 * new template yet.
 */
export async function dropForgottenTags(records: Records): Promise<void> {
  const isKnown = (id: string) => records.get("template", id) !== undefined;
  for (const { name, history } of [...records.list("tag")].filter((tag) =>
    isForgotten(tag, isKnown),
  )) {
    const gone = new Set<string>();
    for (const id of new Set(history.map((step) => step.template_id))) {
      const known = await records.read("template", id);
      if (known === undefined) gone.add(id);
    }
    await records.update("tag", name, (current) =>
      current !== undefined && isForgotten(current, (id) => !gone.has(id)) ? null : undefined,
    );
  }
}

/** @throws AppError invalid_request */
function assertName(name: string, pointer: string): void {
  const { error } = nameSchema.safeParse(name);
  if (error === undefined) return;
  const detail = error.issues[0]?.message ?? "is not a valid name";
  throw new AppError("invalid_request", `${JSON.stringify(name)} ${detail}`, {
    meta: { errors: [{ pointer, detail }] },
  });
}
