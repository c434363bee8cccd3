/** Options of instructions, such as `--chown=app`. */
import { nearest } from "../../domain/core.ts";
import type { Instruction } from "./instructions.ts";
import type { Findings } from "./findings.ts";

/**
 * Returns the values by name. Options without a value are "true".
 * @param known names, and for an unsupported flag the reason
 */
export function parseFlags(
  { name, line, flags }: Instruction,
  known: Readonly<Record<string, string | true>>,
  findings: Findings,
): Map<string, string> {
  const values = new Map<string, string>();
  for (const flag of flags) {
    const entry = Object.hasOwn(known, flag.name) ? known[flag.name] : undefined;
    const written = `${name} --${flag.name}`;
    if (entry === undefined) {
      const near = nearest(flag.name, Object.keys(known));
      const advice = near === undefined ? "" : `; did you mean --${near}?`;
      findings.refuse(line, `${written} is unknown${advice}`);
    } else if (entry === true) values.set(flag.name, flag.value ?? "true");
    else findings.refuse(line, `${written} is not possible: ${entry}`);
  }
  return values;
}

/** Flags that are given more than once. */
export const flagValues = ({ flags }: Instruction, name: string): string[] =>
  flags.flatMap((flag) => (flag.name === name && flag.value !== undefined ? [flag.value] : []));
