import { expect, it } from "vitest";
import { LIMITS, creationInProgressError } from "../../src/domain/index.ts";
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

/** Creates the key, but is refused for its quota if `code` says so. */
function claim(key: string, taken: string, code?: string, detail = "refused"): Outcome {
  const action: Action = {
    caller: "",
    changes: [key],
    send: () => Promise.resolve(),
    refusals: ({ networks }) => [
      networks.includes(key) && taken,
      code === "quota_exceeded" && code,
    ],
    apply: ({ networks }) => networks.push(key),
  };
  const error = code === undefined ? undefined : new RequestError("POST", code, detail);
  return { name: "create", action, error };
}

it.each([
  ["name web", "sandbox_already_exists"],
  ["data", "volume_already_exists"],
])("accepts no taken %s beside a request for it that was refused", (key, taken) => {
  const second = claim(key, taken, taken);
  expect(explain(second, claim(key, taken))).toHaveLength(1);
  expect(() => explain(second, claim(key, taken, "quota_exceeded"))).toThrow("expected a success");
});

it.each([
  ["sandbox", "sandbox_unavailable"],
  ["volume", "volume_busy"],
] as const)(
  "accepts a held name of a %s only after the whole wait for its holder",
  (kind, code) => {
    const held = claim("web", "taken", code, creationInProgressError(kind, "web").message);
    const waited = { ...held, durationMs: LIMITS.nameWaitMs };
    expect(explain(waited, claim("web", "taken"))).toHaveLength(2);
    expect(() => explain({ ...held, durationMs: 100 }, claim("web", "taken"))).toThrow(code);
    expect(() => explain(waited, claim("other", "taken"))).toThrow(code);
    expect(() => explain(waited)).toThrow(code);
  },
);
