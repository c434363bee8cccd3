/**
 * Tags: stable names for templates. A tag moves by changing a single record, which also has the
 * history of its targets. A template's display name is a tag as well, moved by each build with that
 * name. Every change has an id, so that applying it twice has no further effect.
 */
import { z } from "zod";
import { isInService } from "./template.ts";
import { maySeeTemplate, splitName, type Shareable } from "../access/ownership.ts";
import { AppError } from "../base/errors.ts";
import { LIMITS } from "../base/limits.ts";
import { shortTextSchema } from "../base/schema-fields.ts";

/** Names are accepted wherever a template's id is, so they must not look alike. */
const UNLIKE_ID = [
  (name: string) => !/^(tpl|snap)-/.test(name),
  "must not start with tpl- or snap-",
] as const;

/** Display names. */
export const nameSchema = z
  .string()
  .regex(/^[a-z0-9][a-z0-9-]{0,63}$/, "must be lower-case letters, digits and dashes")
  .refine(...UNLIKE_ID);

/** Tags: every display name, and names such as `my_tool` and `web:v1.0`. */
export const tagNameSchema = z
  .string()
  .regex(
    /^[a-z0-9_][a-z0-9._-]{0,127}(:[a-z0-9_][a-z0-9._-]{0,95})?$/,
    "must be lower-case letters, digits, dashes, dots and underscores (up to 128), as in web or web:v1.0",
  )
  // With a project's name and a slash, it has to fit into the 256 characters of its record.
  .max(215, "must have at most 215 characters with its tag")
  .refine(...UNLIKE_ID);

export const tagRecordSchema = z.looseObject({
  name: shortTextSchema,
  template_id: shortTextSchema,
  image: z.string().optional().describe("present if the tag stores an image's name: that name"),
  /** Oldest first; the last one is the current target. */
  history: z.array(
    z.looseObject({
      change_id: shortTextSchema,
      template_id: shortTextSchema,
      /** True when a rollback set it. */
      rollback: z.boolean().optional(),
      pulled_digest: shortTextSchema
        .optional()
        .describe("the digest that a pull found for the name"),
      actor: shortTextSchema,
      at: z.string(),
      /** When it was requested: a build that began earlier no longer takes the name. */
      asked_at: z.string(),
    }),
  ),
  created_at: z.string(),
  updated_at: z.string(),
});
export type TagRecord = z.infer<typeof tagRecordSchema>;
type TagStep = TagRecord["history"][number];

const templateId = z
  .string()
  .trim()
  .min(1, "must not be blank")
  .max(256)
  .describe("template id or name");

export const promoteTagSchema = z.strictObject({
  template_id: templateId,
  expected_template_id: templateId
    .nullable()
    .optional()
    .describe("move the tag only if it points to this template; null: only create it"),
});
export type PromoteTagRequest = z.infer<typeof promoteTagSchema>;

export const rollbackTagSchema = z.strictObject({
  expected_template_id: templateId
    .optional()
    .describe("roll back only if the tag points to this template"),
});
export type RollbackTagRequest = z.infer<typeof rollbackTagSchema>;

export interface TagChange {
  readonly name: string;
  readonly id: string;
  readonly actor: string;
  /** RFC 3339. */
  readonly at: string;
  /** RFC 3339; defaults to `at`. */
  readonly requestedAt?: string;
  /**
   * Required current target. `undefined` accepts any; `null` requires that the tag does not exist.
   */
  readonly expected?: string | null | undefined;
}

const HISTORY_KEPT = 50;

export const isLastChange = (tag: TagRecord | undefined, changeId: string): boolean =>
  tag?.history.at(-1)?.change_id === changeId;

/**
 * Other moves may have followed the change before it is repeated. The id of a change can come from
 * an idempotency key, and so expires with that key.
 */
export const isChangeApplied = (tag: TagRecord | undefined, { id, at }: TagChange): boolean =>
  (tag?.history ?? []).some(
    (step) =>
      step.change_id === id && Date.parse(at) - Date.parse(step.at) < LIMITS.idempotencyTtlMs,
  );

export function tagMoved(tag: TagRecord | undefined, { name, expected }: TagChange): AppError {
  const current = tag?.template_id ?? null;
  const where = current === null ? "there is no such tag" : `it points to ${current}`;
  const why = expected === undefined ? `another request has just moved it to ${current}` : where;
  return new AppError("tag_moved", `tag ${name} was not moved: ${why}`, {
    meta: { tag: name, expected_template_id: expected, template_id: current },
  });
}

function assertExpected(tag: TagRecord | undefined, change: TagChange): void {
  const { expected } = change;
  if (expected !== undefined && expected !== (tag?.template_id ?? null))
    throw tagMoved(tag, change);
}

function moved(
  tag: TagRecord | undefined,
  templateId: string,
  { name, id, actor, at, requestedAt = at }: TagChange,
  rollback: boolean,
): TagRecord {
  const step = { change_id: id, template_id: templateId, actor, at, asked_at: requestedAt };
  const history = [...(tag?.history ?? []), rollback ? { ...step, rollback } : step];
  return {
    ...tag,
    name,
    template_id: templateId,
    history: history.slice(-HISTORY_KEPT),
    created_at: tag?.created_at ?? at,
    updated_at: at,
  };
}

/**
 * Gives the tag pointing to the template; undefined when nothing changes.
 * @throws AppError tag_moved when it does not point where the caller expects
 */
export function promoteTag(
  tag: TagRecord | undefined,
  templateId: string,
  change: TagChange,
): TagRecord | undefined {
  if (isChangeApplied(tag, change)) return undefined;
  assertExpected(tag, change);
  return tag?.template_id === templateId ? undefined : moved(tag, templateId, change, false);
}

/**
 * Lists the steps to which rollbacks lead one after another, if all their templates exist. A
 * rollback withdraws every template that was promoted after its target, until that template is
 * promoted again. The history alone says so, because every release writes the same history.
 */
export function listRollbackSteps({ history }: TagRecord): TagStep[] {
  const seen = new Set<string>();
  let standing: TagStep[] = [];
  for (const step of history) {
    const index = standing.findIndex(({ template_id }) => template_id === step.template_id);
    // Earlier releases undo a rollback by another rollback, which counts as a promotion.
    const isWithdrawn = index < 0 && seen.has(step.template_id);
    // A target whose promotion has left the history is older than all the other steps.
    if (step.rollback === true && !isWithdrawn) standing = standing.slice(0, Math.max(index, 0));
    else if (index >= 0) standing.splice(index, 1);
    standing.push(step);
    seen.add(step.template_id);
  }
  return standing.slice(0, -1).reverse();
}

/** Returns undefined for a deleted template. */
export type FindTagTarget = (templateId: string) => Shareable | undefined;

/** Skips the templates that were deleted, or are no longer shared with the tag's project. */
export const findRollbackStep = (tag: TagRecord, find: FindTagTarget): TagStep | undefined =>
  listRollbackSteps(tag).find(({ template_id }) => {
    const template = find(template_id);
    return template !== undefined && maySeeTemplate(splitName(tag.name), template);
  });

/** Returns the id of the template to which a rollback leads. @throws AppError tag_has_no_history */
export function requireRollbackTarget(tag: TagRecord, find: FindTagTarget): string {
  const step = findRollbackStep(tag, find);
  if (step !== undefined) return step.template_id;
  const gone = new Set(listRollbackSteps(tag).map(({ template_id }) => template_id));
  const withdrawn = new Set(tag.history.map(({ template_id }) => template_id)).difference(gone);
  withdrawn.delete(tag.template_id);
  const subject = (ids: Set<string>) =>
    ids.size === 1 ? `${[...ids].join()} was` : `${ids.size} templates were`;
  const reasons = [
    gone.size > 0 ? `${subject(gone)} deleted or no longer shared` : [],
    withdrawn.size > 0 ? `${subject(withdrawn)} withdrawn by a rollback` : [],
  ].flat();
  const why = reasons.join(", and ") || "it has never pointed to another template";
  throw new AppError(
    "tag_has_no_history",
    `tag ${tag.name} has no earlier template to return to from ${tag.template_id}: ${why}`,
    { meta: { tag: tag.name, template_id: tag.template_id } },
  );
}

/**
 * Gives the tag pointing to its previous template. Each further rollback goes further back.
 * @throws AppError tag_not_found, tag_moved, tag_has_no_history
 */
export function rollbackTag(
  tag: TagRecord | undefined,
  change: TagChange,
  find: FindTagTarget,
): TagRecord | undefined {
  if (isChangeApplied(tag, change)) return undefined;
  if (tag === undefined) throw new AppError("tag_not_found", `tag ${change.name} not found`);
  assertExpected(tag, change);
  return moved(tag, requireRollbackTarget(tag, find), change, true);
}

export const notTaggable = (id: string, status: string): AppError =>
  new AppError(
    "template_has_no_ready_replica",
    `template ${id} is ${status}: a tag cannot point to it`,
    { meta: { template_id: id, status } },
  );

/** @throws AppError template_has_no_ready_replica */
export function assertTaggable(template: { template_id: string; status: string }): void {
  if (!isInService(template)) throw notTaggable(template.template_id, template.status);
}

/**
 * Gives the tag after a finished build claims its display name. The build that was requested last
 * wins, and so does an operator who moved the name meanwhile. Undefined when this build does not
 * get it.
 * @param isFree only claim the name if no template has it
 */
export function claimName(
  tag: TagRecord | undefined,
  templateId: string,
  change: TagChange & { readonly requestedAt: string },
  isFree = false,
): TagRecord | undefined {
  const last = tag?.history.at(-1);
  if (last !== undefined && (isFree || last.asked_at > change.requestedAt)) return undefined;
  return promoteTag(tag, templateId, change);
}

/** Reports whether a pull has last moved the name, which the next pull would therefore bring back. */
export const isPulledName = ({ history }: TagRecord): boolean =>
  history.at(-1)?.pulled_digest !== undefined;

/** Reports whether the display name still belongs to the template. */
export const ownsName = (tag: TagRecord | undefined, templateId: string): boolean =>
  tag === undefined || tag.template_id === templateId;

/** Reports whether no template in the tag's history exists any more. */
export const isForgotten = (tag: TagRecord, isThere: (templateId: string) => boolean): boolean =>
  !tag.history.some((step) => isThere(step.template_id));
