/** Changes tags, names, labels and protection of templates, without creating anything again. */
import { hash } from "node:crypto";
import {
  TEMPLATES_BY_NAME,
  AppError,
  assertTaggable,
  notTaggable,
  parseCommitRequest,
  parseStoredBuild,
  claimName,
  findRollbackStep,
  isChangeApplied,
  isForgotten,
  isLastChange,
  listRollbackSteps,
  ownsName,
  nameSchema,
  promoteTag,
  relabel,
  rollbackTag,
  tagMoved,
  tagNameSchema,
  timestampNow,
  hasName,
  maySeeTemplate,
  qualifiedName,
  splitName,
  type CallContext,
  type JobRecord,
  type TagChange,
  type TagRecord,
  type TagService,
  type TemplateInfo,
  type TemplateRecord,
  type TemplateService,
  type Owned,
  toPlainDetail,
  withSharing,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { withoutRecord } from "../jobs/find-jobs.ts";
import { pageSize } from "../records/pages.ts";
import { DELETE, UNCHANGED, type Records } from "../records/records.ts";
import {
  chooseRequestTime,
  claimPulledName,
  isPullRecord,
  toImageReference,
  writeImageName,
} from "./image-name-records.ts";
import { findSourceName } from "./image-origin.ts";
import { isNamedAfterSource } from "./image-parents.ts";
import { findTag } from "./template-names.ts";
import { TEMPLATES_BY_SOURCE } from "./image-table.ts";
import { FORGOTTEN_TAGS, listTags } from "./tag-indexes.ts";

export interface TagDeps extends NodeDeps<"clock" | "random" | "catalog" | "records"> {
  readonly templates: Pick<TemplateService, "get">;
}

/** A user who puts a tag back after a move that got no response relies on it staying there. */
const FINAL = { everywhere: true } as const;

const DELETION = { waitMs: 10_000, pollMs: 100 } as const;

const now = ({ clock }: TagDeps): string => timestampNow(clock);

const newChange = (
  deps: TagDeps,
  name: string,
  { actor }: CallContext,
  expected?: string | null,
): TagChange => ({
  name,
  id: deps.random.uuid(),
  actor,
  at: now(deps),
  expected: typeof expected === "string" ? resolveId(deps.templates, expected) : expected,
});

/** Has the form of a UUID, which E2B's clients expect of a change's id. */
const toChangeId = (idempotencyKey: string): string =>
  hash("sha256", idempotencyKey).replace(/^(.{8})(.{4})(.{4})(.{4})(.{12}).*/, "$1-$2-$3-$4-$5");

export function createTagService(deps: TagDeps): TagService {
  const { catalog, records, templates } = deps;
  /** The record of a tag whose template was deleted stays only for a rollback. */
  const isLive = (tag: TagRecord | undefined): tag is TagRecord =>
    tag !== undefined && records.get("template", tag.template_id) !== undefined;
  const notFound = (name: string) =>
    new AppError("tag_not_found", `tag ${JSON.stringify(name)} not found`);
  const get = (name: string): TagRecord => {
    const tag = findTag(catalog, name);
    if (isLive(tag)) return tag;
    throw notFound(name);
  };
  const write = async (
    { name, id: changeId }: TagChange,
    change: (tag: TagRecord | undefined) => TagRecord | undefined,
    seen?: TagRecord,
  ): Promise<TagRecord> => {
    let before = seen;
    const move = (current: TagRecord | undefined) => {
      if (!isLastChange(current, changeId)) before = current;
      return change(current);
    };
    const tag = await records.update("tag", name, move, FINAL);
    if (tag === undefined) throw new AppError("tag_not_found", `tag ${name} is gone`);
    // A deletion claims its template and then reads the tags, so one of the two sees the other.
    if ((await readSurvivor(deps, tag.template_id)) !== undefined) return tag;
    const undo = (current: TagRecord | undefined) =>
      isLastChange(current, changeId) ? (before ?? DELETE) : UNCHANGED;
    await records.update("tag", name, undo, FINAL);
    throw notTaggable(tag.template_id, "DELETING");
  };
  return {
    get,
    list({ limit, next_token: after, ...filter } = {}) {
      const size = pageSize(limit);
      const items: TagRecord[] = [];
      for (const value of listTags(catalog, filter, after)) {
        const last = items.at(-1);
        if (items.length === size && last !== undefined) return { items, next_token: last.name };
        items.push(value);
      }
      return { items };
    },
    async promote(name, request, context) {
      const owner = splitName(name);
      assertName(owner.name, "/name", tagNameSchema);
      const id = await assertServes(deps, request.template_id);
      assertMayTag(owner, templates.get(id));
      const change = newChange(deps, name, context, request.expected_template_id);
      return write(change, (current) => {
        const isFree = change.expected === null && !isLive(current);
        return promoteTag(current, id, isFree ? { ...change, expected: undefined } : change);
      });
    },
    async rollback(name, request, context) {
      const seen = await records.read("tag", name);
      const { idempotencyKey: key } = context;
      const asked = newChange(deps, name, context, request.expected_template_id);
      const change = {
        ...asked,
        // A stored response does not cover a request that has ended with no_quorum or a crash.
        id: key === undefined ? asked.id : toChangeId(key),
      };
      if (seen !== undefined && isChangeApplied(seen, change)) return seen;
      const target = seen && (await readRollbackTarget(deps, seen));
      const find = (id: string) => (id === target?.template_id ? target : undefined);
      const move = (current: TagRecord | undefined) => {
        // Two users who withdraw the same release at once must not go two releases back.
        const hasMoved = !isLastChange(current, seen?.history.at(-1)?.change_id ?? "");
        if (current !== undefined && hasMoved && !isChangeApplied(current, change))
          throw tagMoved(current, change);
        const next = rollbackTag(current, change, find);
        if (next !== undefined && target !== undefined) assertTaggable(target);
        return next;
      };
      return write(change, move, seen);
    },
    async delete(name) {
      if (findTag(catalog, name) === undefined) throw notFound(name);
      await releaseName(records, name, now(deps));
    },
  };
}

/** Returns the part of the template service that changes a record without a job. */
export function createTemplateEdits(
  deps: TagDeps,
): Pick<
  TemplateService,
  "assertEditable" | "rename" | "label" | "protect" | "share" | "setSleep" | "setDurable"
> {
  const { records, templates } = deps;
  return {
    assertEditable(idOrName) {
      const { template_id, variant_of: id = template_id } = templates.get(idOrName);
      assertNotDeleting(records.get("template", id) ?? absent(records, id));
    },
    async rename(idOrName, name, context) {
      const { template_id, variant_of: id = template_id } = templates.get(idOrName);
      const { kind, project } = records.get("template", id) ?? absent(records, id);
      // Several snapshots may have the same name.
      if (kind === "snapshot") return edit(deps, id, () => ({ display_name: name }));
      if (name !== "") {
        assertName(name, "/alias");
        await takeName(records, id, newChange(deps, qualifiedName(project, name), context));
      }
      let before = "";
      // A simultaneous rename may have changed the name since it was read.
      const edited = await edit(deps, id, ({ display_name: current = "" }) => {
        if (current !== name) before = current;
        return { display_name: name };
      });
      const oldTag = qualifiedName(project, before);
      if (before !== "" && ownsName(await records.read("tag", oldTag), id)) {
        await releaseName(records, oldTag, now(deps));
      }
      return edited;
    },
    label: (idOrName, request) =>
      edit(deps, idOrName, ({ labels }) => ({ labels: relabel(labels, request) })),
    protect: (idOrName, isProtected) => edit(deps, idOrName, () => ({ protected: isProtected })),
    setSleep: (idOrName, seconds) => edit(deps, idOrName, () => ({ sleep_after_s: seconds })),
    setDurable: (idOrName, { durable, checkpoint_every_s: seconds }) =>
      edit(deps, idOrName, () => ({
        ...(durable !== undefined && { durable }),
        ...(seconds !== undefined && { checkpoint_every_s: seconds }),
      })),
    share: (idOrName, shared) =>
      replace(deps, idOrName, (template) => {
        const { kind, template_id: id } = template;
        if (kind === "template") return withSharing(template, shared);
        const why = "has the memory of a sandbox, and can't be shared: commit a template instead";
        throw new AppError("invalid_request", `snapshot ${id} ${why}`);
      }),
  };
}

/** @throws AppError invalid_request if the tag's project could not use it */
function assertMayTag(tag: Owned, template: TemplateInfo): void {
  if (maySeeTemplate(tag, template)) return;
  const what = `${template.template_id} is neither shared nor a template of the project`;
  throw new AppError("invalid_request", `${what} ${JSON.stringify(tag.project)}`, {
    meta: { hint: `share it first: templatecenter tpl share ${template.template_id}` },
  });
}

/** Reports whether the record's display name is that of the tag. */
const bearsName = ({ kind, project, display_name: name }: TemplateRecord, tag: string): boolean =>
  kind === "template" && hasName({ project, name }, tag);

/** A deleted template is only known by its id. */
function resolveId(templates: TagDeps["templates"], idOrName: string): string {
  try {
    return templates.get(idOrName).template_id;
  } catch {
    return idOrName;
  }
}

/** Returns the template's id. @throws AppError template_not_found, template_has_no_ready_replica */
async function assertServes({ records, templates }: TagDeps, idOrName: string): Promise<string> {
  const { template_id, variant_of: id = template_id, status: known } = templates.get(idOrName);
  // Reads from a quorum, because the template may be about to be deleted.
  const { status = known } = (await records.read("template", id)) ?? {};
  assertTaggable({ template_id: id, status });
  return id;
}

/**
 * Waits for a deletion in progress, which gives way if it sees the template's new tag.
 * @returns undefined if the template is gone or going
 */
async function readSurvivor(
  { records, clock }: TagDeps,
  templateId: string,
): Promise<TemplateRecord | undefined> {
  const deadline = clock.monotonic() + DELETION.waitMs;
  for (;;) {
    const template = await records.read("template", templateId);
    if (template?.status !== "DELETING") return template;
    if (clock.monotonic() >= deadline) return undefined;
    await clock.sleep(DELETION.pollMs);
  }
}

/** Reads from a quorum, so that no template is skipped only because this node does not know it yet. */
async function readRollbackTarget(
  deps: TagDeps,
  tag: TagRecord,
): Promise<TemplateRecord | undefined> {
  for (const { template_id } of listRollbackSteps(tag)) {
    const template = await readSurvivor(deps, template_id);
    if (findRollbackStep(tag, (id) => (id === template_id ? template : undefined))) return template;
  }
  return undefined;
}

const edit = (
  deps: TagDeps,
  idOrName: string,
  change: (template: TemplateRecord) => Partial<TemplateRecord>,
) => replace(deps, idOrName, (template) => ({ ...template, ...change(template) }));

/** @throws AppError template_not_found, template_attempt_in_progress while it is being deleted */
async function replace(
  { records, templates, clock }: TagDeps,
  idOrName: string,
  change: (template: TemplateRecord) => TemplateRecord,
): Promise<TemplateInfo> {
  const { template_id, variant_of: id = template_id } = templates.get(idOrName);
  const at = timestampNow(clock);
  const written = await records.update("template", id, (current) => {
    if (current !== undefined) assertNotDeleting(current);
    return current && { ...change(current), updated_at: at };
  });
  return templates.get(written?.template_id ?? absent(records, id));
}

/** @throws AppError template_attempt_in_progress */
function assertNotDeleting({ template_id: id, status }: TemplateRecord): void {
  if (status === "DELETING")
    throw new AppError("template_attempt_in_progress", `${id} is being deleted`);
}

/** @throws AppError template_not_found */
function absent(records: Records, id: string): never {
  throw withoutRecord(records, id);
}

/** @throws AppError name_taken when another template has the name */
async function takeName(records: Records, id: string, change: TagChange): Promise<void> {
  const { name } = change;
  const taken = (by: string) =>
    new AppError("name_taken", `${name} is the name of ${by}`, { meta: { template_id: by } });
  // Templates from early catalogs have names without a record.
  const bearer = records
    .index(TEMPLATES_BY_NAME)
    .list(name)
    .find((template) => bearsName(template, name) && /READY$/.test(template.status));
  const take = (current: TagRecord | undefined) => {
    const namedId = current?.template_id ?? bearer?.template_id ?? id;
    if (namedId !== id && records.get("template", namedId) !== undefined) throw taken(namedId);
    return promoteTag(current, id, change);
  };
  await records.update("tag", name, take, FINAL);
}

/** Releases the name. Older templates of that name don't get it back. */
async function releaseName(records: Records, name: string, at: string): Promise<void> {
  for (const template of records.index(TEMPLATES_BY_NAME).list(name)) {
    if (!bearsName(template, name)) continue;
    await records.update("template", template.template_id, (current) =>
      current !== undefined && bearsName(current, name)
        ? { ...current, display_name: "", updated_at: at }
        : undefined,
    );
  }
  await records.update("tag", name, (current) => (current ? DELETE : UNCHANGED), FINAL);
}

/**
 * Gives the job's name to its template before the template becomes READY.
 * @returns the reason if the name was refused, otherwise blank
 */
export async function claimTemplateName(
  records: Records,
  job: JobRecord,
  { template_id: id, display_name: name = "", project }: TemplateRecord,
  at: string,
): Promise<string> {
  if (name === "") return "";
  const change = {
    name: qualifiedName(project, name),
    id: job.job_id,
    actor: `job:${job.job_id}`,
    at,
    requestedAt: job.created_at,
  };
  const isRedo = job.operation === "REDO";
  const tag = await records.update("tag", change.name, (current) =>
    claimName(current, id, change, isRedo),
  );
  return ownsName(tag, id) ? "" : `the name ${name} stays with ${tag?.template_id ?? ""}`;
}

/** Points the tags of a build or commit, or the name of a pull, to its template. A redo changes no tags. */
export async function claimTags(records: Records, job: JobRecord, at: string): Promise<void> {
  const { job_id: id, template_id: templateId } = job;
  const template = records.get("template", templateId);
  // The operator may commit a project's sandbox.
  const { project } = template ?? job;
  await claimPulledName(records, job, template, at);
  if (job.operation === "REDO") return;
  const request = job.operation === "COMMIT" ? parseCommitRequest(job) : parseStoredBuild(job);
  for (const tag of request?.tags ?? []) {
    const name = qualifiedName(project, tag);
    const change = { name, id, actor: `job:${id}`, at };
    await records.update("tag", name, (current) => promoteTag(current, templateId, change));
    if (job.names_images !== true || !template || isNamedAfterSource(tag, template)) continue;
    const image = { project, image: toImageReference(tag) };
    const requestedAt = chooseRequestTime(records, image, [at]);
    await writeImageName(records, image, { ...change, templateId, requestedAt, tag: name });
  }
}

/**
 * Deletes tags without any existing template. Reads from a quorum, because this node may not know a
 * new template yet.
 */
export async function dropForgottenTags(records: Records): Promise<void> {
  for (const tag of records.index(FORGOTTEN_TAGS).list()) {
    const { name, history, image = "" } = tag;
    // Without the record of its last pull, a name would mean an outdated image again.
    const sources = records
      .index(TEMPLATES_BY_SOURCE)
      .list(qualifiedName(splitName(name).project, image));
    if (isPullRecord(tag) && sources.some((source) => findSourceName(source) === image)) continue;
    const gone = new Set<string>();
    for (const id of new Set(history.map((step) => step.template_id))) {
      const known = await records.read("template", id);
      if (known === undefined) gone.add(id);
    }
    await records.update("tag", name, (current) =>
      current !== undefined && isForgotten(current, (id) => !gone.has(id)) ? DELETE : UNCHANGED,
    );
  }
}

/** @throws AppError invalid_request */
function assertName(name: string, pointer: string, schema = nameSchema): void {
  const { error } = schema.safeParse(name);
  if (error === undefined) return;
  const detail = toPlainDetail(error.issues[0]?.message ?? "is not a valid name");
  throw new AppError("invalid_request", `${JSON.stringify(name)} ${detail}`, {
    meta: { errors: [{ pointer, detail }] },
  });
}
