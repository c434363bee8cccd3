/** What both parts have in common. A step is one line of text. */
import type { Dice } from "../support/dice.ts";

export interface Sequence {
  /** Depends only on the dice and on the state of the reference, which skips refused steps. */
  draw(dice: Dice, seed: number): string;
  /** Runs the step on both sides, and returns a short result. @throws Finding */
  run(step: string): Promise<string>;
  /** Compares all that the steps have left. @throws Finding */
  finish(): Promise<void>;
  clear(): Promise<void>;
}

/** A weight, and a function that returns nothing if the state has no use for its step. */
export type Choice = readonly [weight: number, draw: () => string | undefined];

export function drawStep(dice: Dice, choices: readonly Choice[]): string {
  const tickets = choices.flatMap(([weight, draw]) => Array.from({ length: weight }, () => draw));
  for (;;) {
    const step = dice.pick(tickets)?.();
    if (step !== undefined) return step;
  }
}

export const drawApiRestart = (dice: Dice): string =>
  `restart docker-api ${dice.pick(["SIGTERM", "SIGKILL"])}`;

export const readApiRestart = (step: string) =>
  /^restart docker-api (SIG\w+)$/.exec(step)?.[1] as NodeJS.Signals | undefined;
