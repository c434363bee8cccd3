/** Draws the steps of one sequence, each from the model as the earlier steps have left it. */
import { Dice } from "../support/dice.ts";
import { NODES, type Model } from "./model.ts";
import type { Operation } from "./operation.ts";
import { areRelated } from "./outcomes.ts";
import { listShortages, type Room } from "./space.ts";
import { isAction, mayOverlap, planCall, type Planned, type Step } from "./steps.ts";

const MAX_DRAWS = 500;

const toVariant = ({ call }: Planned): string => `${call.operation} ${call.route}`;

export class StepGenerator {
  readonly #dice: Dice;
  readonly #cutsOneIn: number;
  readonly #weighted: readonly Operation[];
  /** The operations of earlier steps, with their routes and with the limits that they have met. */
  readonly #used = new Set<string>();

  constructor(seed: number, operations: readonly Operation[], cutsOneIn: number) {
    this.#cutsOneIn = cutsOneIn;
    this.#dice = new Dice(seed);
    this.#weighted = operations.flatMap((one) => Array.from({ length: one.weight }, () => one));
  }

  next(model: Model, room: Room): Step {
    const dice = this.#dice.fork();
    // By their weights alone, the rare routes would need hours.
    const isNew = (planned: Planned) => !this.#used.has(toVariant(planned));
    // Most operations need no space, or need it elsewhere.
    const listMet = ({ call, plan: { need } }: Planned) =>
      (need ? listShortages(need, model, room) : []).map((limit) => `${call.operation} ${limit}`);
    const meetsNewLimit = (planned: Planned) =>
      listMet(planned).some((one) => !this.#used.has(one));
    const meetsLimit = (planned: Planned) => listMet(planned).length > 0;
    const preferred = dice.pick([isNew, isNew, meetsNewLimit, meetsLimit, undefined, undefined]);
    const first = this.#draw(model, dice.fork(), preferred) ?? this.#draw(model, dice);
    if (first === undefined) throw new Error("none of the operations has anything to work on");
    for (const one of [toVariant(first), ...listMet(first)]) this.#used.add(one);
    const delayMs = dice.pick([0, 0, 10, 30, 100, 300]);
    const step = { calls: [first.call], hasLoad: dice.below(2) === 0, delayMs };
    if (!isAction(first)) return step;
    if (first.operation.isRepeatable && dice.below(12) === 0) {
      const subject = first.plan.subject ?? "";
      const owner = (model.sandboxes[subject] ?? model.volumes[subject])?.node ?? first.node;
      return { ...step, kill: dice.pick([owner, owner, ...NODES]) };
    }
    if (dice.below(3) > 0)
      return dice.below(this.#cutsOneIn) === 0 ? { ...step, cutsPower: true } : step;
    // Most races are between operations on the same objects.
    const takesAny = dice.below(4) === 0 || first.operation.isExclusive === true;
    const fits = (other: Planned) =>
      mayOverlap(first, other) && (takesAny || areRelated(first.plan, other.plan));
    const second = this.#draw(model, dice, fits);
    return second === undefined ? step : { ...step, calls: [first.call, second.call] };
  }

  #draw(model: Model, dice: Dice, fits?: (planned: Planned) => boolean): Planned | undefined {
    for (let draws = 0; draws < MAX_DRAWS; draws++) {
      const { name, routes } = dice.pick(this.#weighted)!;
      // The first route is that of /v1, which has the most options.
      const route = (dice.below(4) === 0 ? routes[0] : dice.pick(routes)) ?? "";
      const planned = planCall(model, { operation: name, route, seed: dice.below(2 ** 32) });
      if (planned !== undefined && fits?.(planned) !== false) return planned;
    }
    return undefined;
  }
}
