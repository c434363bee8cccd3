/** ONBUILD: instructions of a parent that run at the start of a stage. */
import { readInstructions, type Instruction } from "./instructions.ts";
import type { Findings } from "./findings.ts";
import { INSTRUCTIONS } from "./stage.ts";

/** Reports whether docker allows the instruction after ONBUILD. */
export const isValidTrigger = ({ name }: Instruction): boolean =>
  INSTRUCTIONS.includes(name) && name !== "FROM" && name !== "MAINTAINER";

/** Reads the triggers in an image's configuration. They get the line of the FROM that names it. */
export function readTriggers(
  texts: readonly string[],
  line: number,
  findings: Findings,
): Instruction[] {
  const refuse = (text: string) => findings.refuse(line, `ONBUILD of the parent image: ${text}`);
  return texts
    .flatMap((text) => readInstructions(text, (_line, problem) => refuse(problem)).instructions)
    .flatMap((instruction) => {
      if (isValidTrigger(instruction) && !instruction.isTrigger) {
        return [{ ...instruction, line, isTrigger: true }];
      }
      refuse(`${instruction.isTrigger ? "ONBUILD" : instruction.name} is not possible there`);
      return [];
    });
}
