/** Draws steps that move the tags of a registry and the names of an engine. */
import type { Dice } from "../support/dice.ts";
import { VERSIONS } from "./registry.ts";
import type { Choice } from "./sequence.ts";

const PULLED = "$REGISTRY/app:stable";

export function listNameSteps(dice: Dice): Choice[] {
  const pickName = () => dice.pick([PULLED, PULLED, "mine"]);
  const move = () => `curl -s $REGISTRY/move/stable/${dice.pick(VERSIONS)}`;
  const read = (image: string, pull = "never") =>
    `docker run --rm --pull ${pull} ${image} cat /version`;
  return [
    [6, () => `${move()} && docker pull -q ${PULLED} && ${read(PULLED)}`],
    [2, () => `${move()} && ${read(PULLED, dice.pick(["missing", "always"]))}`],
    [1, () => read(`$REGISTRY/app@$(curl -s $REGISTRY/digest/${dice.pick(VERSIONS)})`, "missing")],
    [2, () => `docker tag ${dice.pick([`${PULLED} mine`, `mine ${PULLED}`])} && ${read(PULLED)}`],
    [1, () => `docker rmi ${pickName()} >/dev/null; ${read(pickName())}`],
  ];
}
