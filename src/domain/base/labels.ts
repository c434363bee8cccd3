/** Labels: free key-value pairs on a template, and the filter for lists. */
import { z } from "zod";
import { AppError, type FieldProblem } from "./errors.ts";
import { LIMITS } from "./limits.ts";
import { countBytes } from "./request-rules.ts";

type Labels = Readonly<Record<string, string>>;

/** The labels of an image or a sandbox. See `assertLabelsKnown` for long values. */
export const longLabelsSchema = z.record(
  z.string().max(LIMITS.labelNameCharacters),
  z.string().max(LIMITS.labelValueCharacters),
);

const countCharacters = (labels: Labels): number =>
  Object.entries(labels).reduce((sum, [key, value]) => sum + key.length + value.length, 0);

/** Reports what is wrong with the number or size of new labels. */
export function labelProblems(labels: Labels = {}, pointer = "/labels"): FieldProblem[] {
  const count = Object.keys(labels).length;
  if (count > LIMITS.labels) {
    return [{ pointer, detail: `must be at most ${LIMITS.labels} labels, not ${count}` }];
  }
  if (countCharacters(labels) <= LIMITS.labelCharacters) return [];
  const detail = `must have at most ${LIMITS.labelCharacters} characters in all labels together`;
  return [{ pointer, detail }];
}

/** Reports what is wrong with the labels of a new sandbox, which has a smaller limit of bytes. */
export function sandboxLabelProblems(labels: Labels = {}): FieldProblem[] {
  const bytes = countBytes(Object.entries(labels).flat());
  if (bytes <= LIMITS.sandboxLabelBytes) return labelProblems(labels);
  const detail = `must have at most ${LIMITS.sandboxLabelBytes} bytes in all labels together, not ${bytes}`;
  return [{ pointer: "/labels", detail }];
}

export const labelTemplateSchema = z.strictObject({
  labels: z.record(z.string().min(1).max(256), z.string().max(4_096).nullable()),
  replace: z.boolean().optional().describe("remove all labels that are not in this request"),
});
export type LabelTemplateRequest = z.infer<typeof labelTemplateSchema>;

/**
 * Makes a test for `KEY` or `KEY=VALUE`. The value begins after the first `=`; it may be empty and
 * may contain more of them.
 */
export function labelFilter(
  text: string,
): (labels: Readonly<Record<string, string>> | undefined) => boolean {
  const at = text.indexOf("=");
  const key = at < 0 ? text : text.slice(0, at);
  const value = at < 0 ? undefined : text.slice(at + 1);
  return (labels = {}) =>
    Object.hasOwn(labels, key) && (value === undefined || labels[key] === value);
}

/**
 * Applies the changes to the labels. Null removes a label. Stored labels may be beyond the
 * limits: they can be changed as long as they don't grow.
 * @throws AppError invalid_request beyond the limits
 */
export function relabel(
  labels: Readonly<Record<string, string>> | undefined,
  { labels: change, replace }: LabelTemplateRequest,
): Record<string, string> {
  const all = Object.entries({ ...(replace === true ? {} : labels), ...change });
  const next = Object.fromEntries(
    all.flatMap(([key, value]) => (value === null ? [] : [[key, value] as const])),
  );
  const [problem] = labelProblems(next);
  const before = labels ?? {};
  const isMore =
    Object.keys(next).length > Object.keys(before).length ||
    countCharacters(next) > countCharacters(before);
  if (problem === undefined || !isMore) return next;
  throw new AppError("invalid_request", `the template's labels ${problem.detail}`, {
    meta: { errors: [problem] },
  });
}
