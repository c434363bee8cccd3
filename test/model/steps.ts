/** The steps of a sequence. They are plain data, so that they can be stored and replayed. */
import { Dice } from "../support/dice.ts";
import { NODES, type Model } from "./model.ts";
import type { Action, Operation, Procedure } from "./operation.ts";
import { OPERATIONS } from "./operations/all.ts";
import { areRelated } from "./outcomes.ts";

/** One use of an operation. The seed makes its other choices. */
export interface Call {
  readonly operation: string;
  readonly route: string;
  readonly seed: number;
  readonly subject?: string;
}

export interface Step {
  /** One call, or two that run at once. */
  readonly calls: readonly Call[];
  /** The sandboxes of the calls, or of a procedure's node, write memory, disk and output. */
  readonly hasLoad: boolean;
  /** The time from the first call to the second call or the kill. */
  readonly delayMs: number;
  /** The node whose daemon is killed during the call. */
  readonly kill?: string;
  /** The power fails right after the call's success. */
  readonly cutsPower?: boolean;
}

export interface Planned<Plan = Action | Procedure> {
  readonly call: Call;
  readonly operation: Operation;
  readonly node: string;
  readonly plan: Plan;
}

export const isAction = (planned: Planned): planned is Planned<Action> => "send" in planned.plan;

/** Returns undefined if the call has nothing to work on, as may happen in a shortened sequence. */
export function planCall(model: Model, call: Call, isByOwner = false): Planned | undefined {
  const operation = OPERATIONS.find(({ name }) => name === call.operation);
  if (operation === undefined) throw new Error(`there is no operation "${call.operation}"`);
  const { route, seed, subject } = call;
  const dice = new Dice(seed);
  const [node, newKey] = [dice.pick(NODES), `k${seed.toString(36)}`];
  const plan = operation.plan({ model, dice, route, node, newKey, subject, isByOwner });
  return plan && { call: { ...call, subject: plan.subject }, operation, node, plan };
}

export function describeCall({ call, node, plan }: Planned): string {
  const caller = "caller" in plan && `by ${plan.caller || "the operator"}`;
  const request = [call.route, `at ${node}`, caller].filter(Boolean).join(" ");
  return [call.operation, plan.subject, plan.detail, `(${request})`].filter(Boolean).join(" ");
}

export const mayOverlap = (one: Planned, other: Planned): boolean =>
  isAction(one) &&
  isAction(other) &&
  !((one.operation.isExclusive || other.operation.isExclusive) && areRelated(one.plan, other.plan));
