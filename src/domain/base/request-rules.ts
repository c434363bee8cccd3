/** Validation of new requests. Stored records may break these rules, and must stay readable. */
import type { FieldProblem } from "./errors.ts";
import { LIMITS } from "./limits.ts";

type Variable = Readonly<{ key: string; value: string }>;

/** Counts the bytes of texts in UTF-8. */
export const countBytes = (texts: readonly string[]): number =>
  new TextEncoder().encode(texts.join("")).length;

/** Says why Linux would refuse an argument or a `NAME=VALUE`. */
export function argumentSizeProblem(text: string): string | undefined {
  // A unit of UTF-16 takes at most three bytes.
  if (text.length * 3 <= LIMITS.argumentBytes) return undefined;
  const bytes = countBytes([text]);
  if (bytes <= LIMITS.argumentBytes) return undefined;
  return `has ${bytes} bytes, and Linux allows ${LIMITS.argumentBytes}`;
}

/** Gives the name of a `NAME=VALUE` for messages, which must not show the value. */
export const variableName = (variable: string): string => /^[^=]{0,64}/.exec(variable)?.[0] ?? "";

/**
 * Reports an environment that Linux would refuse, or that leaves too little for arguments.
 * @param variables each is `NAME=VALUE`
 */
export function environmentSizeProblems(
  variables: readonly string[],
  pointer: string,
): FieldProblem[] {
  for (const variable of variables) {
    const problem = argumentSizeProblem(variable);
    if (problem === undefined) continue;
    const detail = `sets ${variableName(variable)}, which with its name ${problem}: put large values into files`;
    return [{ pointer, detail }];
  }
  const bytes = countBytes(variables) + variables.length;
  if (bytes <= LIMITS.environmentBytes) return [];
  const detail = `makes an environment of ${bytes} bytes, and the limit is ${LIMITS.environmentBytes}: put large values into files`;
  return [{ pointer, detail }];
}

/** Reports what is wrong with the variables of a new template. */
export const environmentProblems = (
  envs: readonly Variable[] = [],
  pointer: string,
): FieldProblem[] => [
  ...variableProblems(envs, pointer),
  ...environmentSizeProblems(
    envs.map(({ key, value }) => `${key}=${value}`),
    pointer,
  ),
];

/** Lists variables that no process could get: a process has them as `NAME=VALUE` up to a NUL. */
const variableProblems = (envs: readonly Variable[], pointer: string): FieldProblem[] =>
  envs.flatMap(({ key, value }, index) => {
    if (!/^[^=\0]+$/.test(key)) {
      const detail = "must be a name, without = and NUL characters";
      return [{ pointer: `${pointer}/${index}/key`, detail }];
    }
    if (!value.includes("\0")) return [];
    return [{ pointer: `${pointer}/${index}/value`, detail: "must not contain a NUL character" }];
  });

/** Minimum for a kernel to unpack itself and its initial root. */
export const MIN_GUEST_MEMORY_MIB = 128;

export const CPU_DETAIL = "must be a number of cores such as 2000m or 2";
/** A client whose users give memory in another unit replaces this part of an error. */
export const BARE_MEMORY_DETAIL = "a bare number is in bytes";
export const MEMORY_DETAIL = `must be a size of at least 1 MiB such as 2000Mi or 2g; ${BARE_MEMORY_DETAIL}`;
