import { expect, it } from "vitest";
import { RequestError } from "./client.ts";
import { createModel } from "./model.ts";
import type { Action } from "./operation.ts";
import { explainOutcomes, type Outcome } from "./outcomes.ts";

const ROOMY = { totalMib: 2_000, freeMib: { a: 1_000, b: 1_000, c: 1_000 }, quotaMib: {} };

function create(name: string, code?: string): Outcome {
  const action: Action = {
    caller: "",
    subject: name,
    send: () => Promise.resolve(),
    refusals: ({ projects }) => [name in projects && "project_name_taken"],
    apply: ({ projects }) => (projects[name] = {}),
  };
  const error = code === undefined ? undefined : new RequestError("POST", code, "refused");
  return { name: `create ${name}`, action, error };
}
const explain = (...outcomes: Outcome[]) => explainOutcomes(createModel(), outcomes, ROOMY);

it("accepts only the response that the model predicts", () => {
  expect(explain(create("new"))).toMatchObject([{ projects: { new: {} } }]);
  expect(explain(create("acme", "project_name_taken"))).toEqual([createModel()]);
  expect(() => explain(create("acme"))).toThrow("expected project_name_taken, got a success");
  expect(() => explain(create("new", "wrong_status"))).toThrow("expected a success");
});

it("accepts two simultaneous responses only if one order explains both", () => {
  const [won, lost] = [create("new"), create("new", "project_name_taken")];
  expect(explain(lost, won)).toHaveLength(1);
  expect(() => explain(won, won)).toThrow("expected project_name_taken");
  expect(() => explain(lost, lost)).toThrow("expected a success");
});

it("accepts a conflict only between actions on one object, and never an internal error", () => {
  expect(explain(create("new"), create("new", "wrong_status"))).toHaveLength(2);
  expect(() => explain(create("new"), create("other", "wrong_status"))).toThrow("wrong_status");
  expect(() => explain(create("new"), create("new", "internal"))).toThrow("internal");
});

it("accepts a taken name beside a start of that name that was refused for another reason", () => {
  const start = (name: string, code: string, isPredicted = false): Outcome => {
    const { action, ...outcome } = create(code, code);
    const refusals = () => [isPredicted && code];
    return { ...outcome, action: { ...action, changes: [`name ${name}`], refusals } };
  };
  const taken = start("one", "sandbox_already_exists");
  expect(explain(taken, start("one", "quota_exceeded", true))).toHaveLength(2);
  expect(() => explain(taken, start("two", "quota_exceeded", true))).toThrow("expected a success");
  expect(() => explain(taken, taken)).toThrow("expected a success");
});
