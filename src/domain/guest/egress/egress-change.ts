/** Adds and removes HTTP rules or the proxy, and says what a change has removed. */
import { z } from "zod";
import { AppError } from "../../base/errors.ts";
import { withoutUndefined } from "../../base/fields.ts";
import { type EgressRules, egressRulesSchema, hideEgressValues } from "./egress.ts";
import { singleRuleProblems } from "./http-rule-checks.ts";
import { coversRule } from "./http-rule-scope.ts";
import { formatHttpRule, splitHttpRule } from "./http-rule-text.ts";
import { type HttpRule, MAX_HTTP_RULES } from "./http-rule.ts";
import { assertNoProblems } from "../../base/field-problems.ts";

export const egressChangeSchema = z.strictObject({
  add_rules: egressRulesSchema.shape.rules.describe(
    "a deny rule is put first; an allow rule is put before the first rule that covers its " +
      "requests, or else last",
  ),
  remove_rules: z
    .array(z.string().max(16_384))
    .max(MAX_HTTP_RULES)
    .optional()
    .describe(
      "rules to remove, each by its name or by its text, such as `deny POST api.example.com/v1/*`",
    ),
  proxy: egressRulesSchema.shape.proxy.nullable().describe("null removes the proxy"),
});
export type EgressChange = z.infer<typeof egressChangeSchema>;

/** Takes a rule's name, its text as it is shown, or as it was written. */
function selectByText(rules: readonly HttpRule[], text: string): HttpRule[] {
  const shown = rules.filter((rule) => rule.name === text || formatHttpRule(rule) === text.trim());
  if (shown.length > 0) return shown;
  try {
    const written = formatHttpRule(splitHttpRule(text));
    return rules.filter((rule) => formatHttpRule(rule) === written);
  } catch {
    return [];
  }
}

function removeRules(rules: readonly HttpRule[], texts: readonly string[]): HttpRule[] {
  const selected = texts.map((text) => selectByText(rules, text));
  const present = rules.map((rule) => `'${formatHttpRule(rule)}'`).join(", ") || "none";
  const index = selected.findIndex(({ length }) => length === 0);
  if (index >= 0) {
    const detail = `names no rule of the sandbox, which has ${present}`;
    assertNoProblems([{ pointer: `/remove_rules/${index}`, detail }]);
  }
  const removed = new Set(selected.flat());
  return rules.filter((rule) => !removed.has(rule));
}

const isAllowance = ({ action }: HttpRule): boolean => action === "allow";

/** @param later the rules after the allowance */
function assertLiftsNothing(
  allowance: HttpRule,
  later: readonly HttpRule[],
  pointer: string,
): void {
  const lifted = later.find(
    (rule) => !isAllowance(rule) && coversRule(allowance, rule) && !coversRule(rule, allowance),
  );
  if (lifted === undefined) return;
  const detail = `'${formatHttpRule(allowance)}' would lift '${formatHttpRule(lifted)}': remove that rule, or replace all rules`;
  assertNoProblems([{ pointer, detail }]);
}

function assertFewEnough<Rule extends HttpRule>(rules: Rule[]): Rule[] {
  if (rules.length <= MAX_HTTP_RULES) return rules;
  throw new AppError("invalid_request", `a list may have ${MAX_HTTP_RULES} HTTP rules`);
}

/** A denial always takes effect. An allowance lifts only a rule to which it is an exception. */
function addRule(before: readonly HttpRule[], rule: HttpRule, pointer: string): HttpRule[] {
  const text = formatHttpRule(rule);
  const rules = before.filter((rule) => formatHttpRule(rule) !== text);
  if (rule.action === "deny") return [rule, ...rules];
  const equalAt = before.findIndex((rule) => formatHttpRule(rule) === text);
  const coveringAt = rules.findIndex((other) => coversRule(other, rule));
  const at = Math.min(...[equalAt, coveringAt, rules.length].filter((index) => index >= 0));
  assertLiftsNothing(rule, rules.slice(at), pointer);
  return rules.toSpliced(at, 0, rule);
}

/**
 * Puts an ordered list before the rules that exist. An earlier rule stays unless a new rule covers
 * it, and an earlier denial stays ahead unless a new allowance is an exception to that denial.
 * @throws AppError invalid_request
 */
export function putRulesFirst<Rule extends HttpRule>(
  before: readonly Rule[],
  added: readonly Rule[],
  pointer: string,
): Rule[] {
  const allowances = added.filter(isAllowance);
  const staysAhead = (rule: Rule, index: number): boolean =>
    !isAllowance(rule) &&
    allowances.length > 0 &&
    ![...allowances, ...before.slice(0, index).filter(isAllowance)].some((allowance) =>
      coversRule(rule, allowance),
    );
  const texts = new Set(added.map(formatHttpRule));
  const isRepeated = (rule: Rule) => texts.has(formatHttpRule(rule));
  const ahead = before.filter((rule, index) => !isRepeated(rule) && staysAhead(rule, index));
  const behind = before.filter((rule) => !isRepeated(rule) && !ahead.includes(rule));
  for (const [index, rule] of added.entries())
    if (isAllowance(rule)) assertLiftsNothing(rule, behind, `${pointer}/${index}`);
  const reached = behind.filter((rule) => !added.some((first) => coversRule(first, rule)));
  return assertFewEnough([...ahead, ...added, ...reached]);
}

/** @throws AppError invalid_request */
export function applyEgressChange(
  before: EgressRules,
  { add_rules = [], remove_rules = [], proxy = before.proxy }: EgressChange,
): EgressRules {
  assertNoProblems(singleRuleProblems(add_rules, "/add_rules"));
  const rules = add_rules.reduce(
    (all: HttpRule[], rule, index) => addRule(all, rule, `/add_rules/${index}`),
    removeRules(before.rules ?? [], remove_rules),
  );
  return withoutUndefined({ rules: assertFewEnough(rules), proxy: proxy ?? undefined });
}

/** Lists the rules and the proxy that are gone, without their values. */
export function findRemovedEgress(before: EgressRules = {}, after: EgressRules = {}): EgressRules {
  const kept = new Set(after.rules?.map(formatHttpRule));
  return hideEgressValues({
    rules: (before.rules ?? []).filter((rule) => !kept.has(formatHttpRule(rule))),
    proxy: before.proxy?.url === after.proxy?.url ? undefined : before.proxy,
  });
}
