/** Decides whether the responses to one or two simultaneous actions fit the model. */
import type { RequestError } from "./client.ts";
import { Finding } from "./finding.ts";
import type { Checksums, Model } from "./model.ts";
import type { Action } from "./operation.ts";

export interface Outcome {
  readonly name: string;
  readonly action: Action;
  readonly result?: unknown;
  readonly error?: RequestError;
}

/** A request may get these while another operation on one of its objects is under way. */
export const BUSY_CODES = [
  "move_failed",
  "move_in_progress",
  "snapshot_deleting",
  "snapshot_in_use",
  "snapshot_operation_in_progress",
  "template_attempt_in_progress",
  "template_has_no_ready_replica",
  "template_in_use",
  "volume_busy",
  "volume_elsewhere",
  "volume_in_use",
  "wrong_status",
];

type Keys = Pick<Action, "subject" | "changes" | "uses">;

export const listChanged = ({ subject, changes = [] }: Keys): string[] =>
  [subject, ...changes].filter((key) => key !== undefined);

export const listInvolved = (action: Keys): string[] =>
  [...listChanged(action), ...(action.uses ?? [])].filter((key) => key !== undefined);

const affects = (one: Keys, other: Keys): boolean =>
  listChanged(one).some((key) => listInvolved(other).includes(key));

export const areRelated = (one: Keys, other: Keys): boolean =>
  affects(one, other) || affects(other, one);

export const listRefusals = (action: Action, model: Model): string[] =>
  action.refusals(model).filter((code) => code !== false);

/** Two simultaneous deletions of one object by one caller may both succeed. */
const areOneDeletion = (one: Outcome, other: Outcome): boolean =>
  one.name.startsWith("delete ") &&
  one.name === other.name &&
  (one.error ?? other.error) === undefined &&
  one.action.subject === other.action.subject &&
  one.action.caller === other.action.caller;

function applyInOrder(before: Model, outcomes: readonly Outcome[], mayConflict: boolean) {
  const alsoAllowed = mayConflict ? BUSY_CODES : [];
  const model = structuredClone(before);
  for (const { name, action, result, error } of outcomes) {
    const refusals = listRefusals(action, model);
    // The change is made, but the other action has interrupted its copy to another node.
    const isDone = error === undefined || (mayConflict && error.code === "not_durable");
    if (isDone && refusals.length === 0) action.apply(model, result);
    else if (error === undefined || ![...refusals, ...alsoAllowed].includes(error.code)) {
      const expected = `expected ${refusals.join(" or ") || "a success"}`;
      const detail = `${expected}, got ${error?.message ?? "a success"}`;
      return new Finding(`response to "${name}"`, detail);
    }
  }
  return model;
}

/**
 * Returns the model after each order of the actions that explains their responses.
 * @throws Finding if no order does
 */
export function explainOutcomes(before: Model, outcomes: readonly Outcome[]): Model[] {
  const [first, second] = outcomes;
  const orders = second === undefined ? [outcomes] : [outcomes, outcomes.toReversed()];
  if (first && second && areOneDeletion(first, second)) orders.push([first]);
  const mayConflict = !!first && !!second && areRelated(first.action, second.action);
  const results = orders.map((order) => applyInOrder(before, order, mayConflict));
  const findings = results.filter((result) => result instanceof Finding);
  if (findings.length < orders.length) {
    return results.filter((result): result is Model => !(result instanceof Finding));
  }
  const messages = new Set(findings.map(({ message }) => message));
  throw new Finding("response", [...messages].join("\nor, in the other order, "));
}

const unite = (one: Checksums, other: Checksums = []): Checksums => [
  ...new Set([...one, ...other]),
];

/** Lets `model` also accept the file contents of `other`, which no list can tell from `model`. */
export function acceptContents(model: Model, other: Model): Model {
  for (const table of ["sandboxes", "sources"] as const) {
    for (const guest of Object.values<Model[typeof table][string]>(model[table])) {
      guest.memory = unite(guest.memory, other[table][guest.key]?.memory);
      guest.disk = unite(guest.disk, other[table][guest.key]?.disk);
    }
  }
  for (const volume of Object.values(model.volumes)) {
    const { content, snapshots } = other.volumes[volume.key] ?? {};
    volume.content = unite(volume.content, content);
    for (const [name, snapshot] of Object.entries(volume.snapshots)) {
      snapshot.content = unite(snapshot.content, snapshots?.[name]?.content);
    }
  }
  return model;
}
