/** Texts about tags, labels and protection. Pure. */
import type { TagRecord, TemplateInfo } from "../../domain/index.ts";
import { count, parseTime, relativeTime } from "../frame/format.ts";
import { status } from "../frame/status.ts";
import { templateName } from "./templates.ts";
import type { Labels } from "./labels.ts";

/** Finds a tag's template. Undefined if it was deleted. */
export type FindTemplate = (id: string) => TemplateInfo | undefined;

/** Returns the template's name, and its id if that is different. */
export function pointsAt(id: string, find: FindTemplate): string {
  const template = find(id);
  if (template === undefined) return `${id}, which was deleted`;
  const name = templateName(template);
  return name === id ? id : `${name} (${id})`;
}

const ACTORS: readonly (readonly [RegExp, (name: string) => string])[] = [
  [/^token:(.+)$/, (name) => `the bearer of token ${name}`],
  [/^page:(.+)$/, (name) => `visitor ${name} of the page`],
  [/^job:(.+)$/, (name) => `job ${name.slice(0, 8)}`],
  [/^(socket)$/, () => "the command line on a node"],
];

/** Converts an actor such as `token:ci` to words. */
export function actorText(actor: string): string {
  for (const [pattern, describe] of ACTORS) {
    const name = pattern.exec(actor)?.[1];
    if (name !== undefined) return describe(name);
  }
  return actor === "" ? "somebody" : actor;
}

/** Returns the target of a rollback, or undefined without a previous template. */
export const previousTemplateId = (tag: TagRecord): string | undefined =>
  tag.history.at(-2)?.template_id;

/** Describes the last change of the tag, for a visitor whose change was refused. */
export function movedText(
  name: string,
  tag: TagRecord | undefined,
  find: FindTemplate,
  now: number,
): string {
  const last = tag?.history.at(-1);
  if (tag === undefined || last === undefined) {
    return `Refused: tag ${name} was deleted meanwhile. Nothing was changed.`;
  }
  const when = relativeTime(now, parseTime(last.at) ?? now);
  const did = last.rollback === true ? "rolled it back to" : "moved it to";
  return (
    `Refused: ${actorText(last.actor)} ${did} ${pointsAt(tag.template_id, find)} ${when}. ` +
    "Nothing was changed."
  );
}

const SERVING = new Set(["READY", "PARTIALLY_READY"]);

/** Lists the effects of moving the tag, and the reason if it is impossible. */
export function promotePlan(
  name: string,
  tag: TagRecord | undefined,
  template: TemplateInfo,
  find: FindTemplate,
) {
  const to = pointsAt(template.template_id, find);
  const blocked = !SERVING.has(template.status)
    ? `${templateName(template)} is ${status(template.status).word.toLowerCase()}: ` +
      "a tag can only point to a template with ready replicas."
    : tag?.template_id === template.template_id
      ? `Tag ${name} already points to it.`
      : undefined;
  const effects =
    tag === undefined
      ? [
          `Tag ${name} does not exist yet. It is created and points to ${to}.`,
          "If somebody else creates it first, nothing is changed.",
        ]
      : [
          `Tag ${name} points to ${pointsAt(tag.template_id, find)}. It will point to ${to}.`,
          `The tag is only moved if it has not changed meanwhile. A rollback undoes this.`,
          "Running sandboxes are not affected. New sandboxes of that name use the new template.",
        ];
  return { effects, blocked };
}

/** Lists the effects of a rollback, and the reason if it is impossible. */
export function rollbackTagPlan(tag: TagRecord, find: FindTemplate) {
  const before = previousTemplateId(tag);
  if (before === undefined) {
    return { effects: [], blocked: `Tag ${tag.name} has no previous template.` };
  }
  const effects = [
    `Tag ${tag.name} points to ${pointsAt(tag.template_id, find)}.`,
    `It will point to ${pointsAt(before, find)} again. Another rollback undoes this.`,
    "The tag is only moved if it has not changed meanwhile.",
  ];
  const blocked = find(before) === undefined ? `${before} is gone.` : undefined;
  return { effects, blocked };
}

/** Summarises a template's tags. */
export const taggedText = (number: number): string =>
  number === 0
    ? "No tag points to it, so sandboxes refer to it by its id."
    : `${count(number, "tag points", "tags point")} to it.`;

/** Formats labels for editing, one per line. */
export const labelLines = (labels: Readonly<Record<string, string>>): string =>
  Object.entries(labels)
    .map(([key, value]) => `${key}=${value}`)
    .join("\n");

/** @returns the labels, or the error in a line */
export function parseLabels(
  text: string,
): { readonly labels: Labels } | { readonly problem: string } {
  const labels = Object.create(null) as Record<string, string>;
  for (const line of text.split(/\r?\n/).filter((line) => line.trim() !== "")) {
    const at = line.indexOf("=");
    const key = line.slice(0, at).trim();
    if (at < 0 || key === "")
      return { problem: `“${line.trim()}” is not a label. Write KEY=VALUE.` };
    if (key.length > 256)
      return { problem: `The key ${key.slice(0, 32)}… is longer than 256 characters.` };
    const value = line.slice(at + 1).trim();
    if (value.length > 4_096)
      return { problem: `The value of ${key} is longer than 4096 characters.` };
    if (key in labels) return { problem: `${key} occurs twice.` };
    labels[key] = value;
  }
  return { labels: { ...labels } };
}

/**
 * Returns the labels that the visitor has changed, so that labels set by others meanwhile stay.
 * @returns null for removed labels
 */
export function labelChanges(shown: Labels, wanted: Labels): Record<string, string | null> {
  const gone = Object.keys(shown).filter((key) => !Object.hasOwn(wanted, key));
  return Object.fromEntries([
    ...Object.entries(wanted).filter(([key, value]) => shown[key] !== value),
    ...gone.map((key) => [key, null] as const),
  ]);
}
