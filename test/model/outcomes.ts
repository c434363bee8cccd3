/** Decides whether the responses to one or two simultaneous actions fit the model. */
import { LIMITS } from "../../src/domain/index.ts";
import type { RequestError } from "./client.ts";
import { Finding } from "./finding.ts";
import type { Checksums, Holder, LargeFile, Model } from "./model.ts";
import type { Action } from "./operation.ts";
import { findLimit, mustRefuse, objectToRefusal, type Room } from "./space.ts";

export interface Outcome {
  readonly name: string;
  readonly action: Action;
  readonly result?: unknown;
  readonly error?: RequestError;
  /** Present with an error. */
  readonly durationMs?: number;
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

/** A request may stop waiting for a name that the other request holds, but only at its limit. */
const hasWaitedInVain = ({ error, durationMs = 0 }: Outcome): boolean =>
  durationMs >= LIMITS.nameWaitMs && isNameHeld(error);

const isNameHeld = (error: RequestError | undefined): boolean =>
  /the creation of .* is in progress/.test(error?.message ?? "");

function applyInOrder(
  before: Model,
  outcomes: readonly Outcome[],
  mayConflict: boolean,
  room: Room,
) {
  const model = structuredClone(before);
  const neededMib = outcomes.reduce((sum, { action }) => sum + (action.need?.mib ?? 0), 0);
  for (const outcome of outcomes) {
    if (mayConflict && hasWaitedInVain(outcome)) continue;
    const { name, action, result, error } = outcome;
    const { need } = action;
    const alsoAllowed = mayConflict && !isNameHeld(error) ? BUSY_CODES : [];
    const refusals = listRefusals(action, model);
    // The error of a stopped sandbox repeats the limit that has stopped it earlier.
    const isKnownStop = error?.code === "wrong_status" && refusals.includes(error.code);
    const lacksRoom = error !== undefined && !isKnownStop && findLimit(error.message) !== undefined;
    const besideMib = neededMib - (need?.mib ?? 0);
    const objection = lacksRoom && objectToRefusal(error, need, model, room, besideMib);
    if (objection) return new Finding(`refusal of "${name}"`, `${objection}, but ${error.message}`);
    // The change is made, but the other action or a limit has prevented its copy to another node.
    const isDone =
      !error ||
      ((mayConflict || lacksRoom) && error.code === "not_durable") ||
      (lacksRoom && action.outlasts === error.code);
    if (mustRefuse(need, model, room)) refusals.push("quota_exceeded");
    if (isDone && refusals.length === 0) action.apply(model, result);
    else if (!error || !(lacksRoom || [...refusals, ...alsoAllowed].includes(error.code))) {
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
export function explainOutcomes(before: Model, outcomes: readonly Outcome[], room: Room): Model[] {
  const [first, second] = outcomes;
  const orders = second === undefined ? [outcomes] : [outcomes, outcomes.toReversed()];
  if (first && second && areOneDeletion(first, second)) orders.push([first]);
  const mayConflict = !!first && !!second && areRelated(first.action, second.action);
  const results = orders.map((order) => applyInOrder(before, order, mayConflict, room));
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

function uniteFiles(holder: Holder, other = holder): void {
  const all = [...(holder.largeFiles ?? []), ...(other.largeFiles ?? [])];
  const isInBoth = ({ name, state }: LargeFile) =>
    all.filter((file) => file.name === name && file.state === state).length === 2;
  const united = all.map((file): LargeFile =>
    isInBoth(file) ? file : { ...file, state: "unknown" },
  );
  if (all.length > 0)
    holder.largeFiles = [...new Map(united.map((file) => [file.name, file])).values()];
}

/** Lets `model` also accept the file contents of `other`, which no list can tell from `model`. */
export function acceptContents(model: Model, other: Model): Model {
  for (const table of ["sandboxes", "sources"] as const) {
    for (const guest of Object.values<Model[typeof table][string]>(model[table])) {
      guest.memory = unite(guest.memory, other[table][guest.key]?.memory);
      guest.disk = unite(guest.disk, other[table][guest.key]?.disk);
      uniteFiles(guest, other[table][guest.key]);
    }
  }
  for (const volume of Object.values(model.volumes)) {
    const { content, snapshots } = other.volumes[volume.key] ?? {};
    volume.content = unite(volume.content, content);
    uniteFiles(volume, other.volumes[volume.key]);
    for (const [name, snapshot] of Object.entries(volume.snapshots)) {
      snapshot.content = unite(snapshot.content, snapshots?.[name]?.content);
      uniteFiles(snapshot, snapshots?.[name]);
    }
  }
  return model;
}
