/** Conformance checks that apply to every call. */
import { EXIT, SCHEMA_VERSION, errorResponseSchema, type Verb } from "../contract.ts";
import type { Outcome } from "../call.ts";
import { Violation, type Check, type CheckContext } from "./context.ts";

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** @throws Violation unless the call was refused as unknown */
function assertUnknown({ exitCode, output, ended }: Outcome): void {
  if (ended !== undefined) throw new Violation(ended);
  if (exitCode !== EXIT.unknown) throw new Violation(`exit code ${exitCode ?? "?"}, not 2`);
  if (!errorResponseSchema.safeParse(parse(output)).success) {
    throw new Violation("standard output has no error response");
  }
}

/**
 * @throws Violation unless the call was refused with an error response, with this code if one is
 *   given
 */
export function assertRefused(outcome: Outcome, code?: string): void {
  if (outcome.ended !== undefined) throw new Violation(outcome.ended);
  if (outcome.exitCode !== EXIT.failed) {
    throw new Violation(`exit code ${outcome.exitCode ?? "?"}, not 1`);
  }
  const response = errorResponseSchema.safeParse(parse(outcome.output));
  if (!response.success) throw new Violation("standard output has no error response");
  const output = response.data.error.code;
  if (code !== undefined && output !== code)
    throw new Violation(`the error is ${output}, not ${code}`);
}

/** Makes a call that the executable should refuse. */
export const callExpectingError = (
  on: CheckContext,
  verb: Verb,
  request: Readonly<Record<string, unknown>>,
  dir: string,
): Promise<Outcome> =>
  on.executable.run(verb, { schema_version: SCHEMA_VERSION, ...request }, { dir });

export const CALL_CHECKS: readonly Check[] = [
  {
    id: "capabilities",
    rule: "answers capabilities with a single JSON object of schema version 1 and nothing else",
    run: (on) => on.capabilities(),
  },
  {
    id: "unknown-verb",
    rule: "refuses an unknown verb with exit code 2 and an error response",
    run: async (on) =>
      assertUnknown(await on.executable.run("no-such-verb", { schema_version: 1 })),
  },
  {
    id: "unknown-schema",
    rule: "refuses an unknown schema version with exit code 2 and an error response",
    run: async (on) =>
      assertUnknown(await on.executable.run("list", { schema_version: 999, instances: [] })),
  },
  {
    id: "bad-input",
    rule: "refuses input that is not JSON with exit code 2 and an error response",
    run: async (on) => assertUnknown(await on.executable.run("list", "this is not JSON")),
  },
  {
    id: "later-members",
    rule: "ignores unknown members of a request",
    async run(on) {
      await on.executable.call("list", { instances: [], of_a_later_version: { deep: [1] } });
    },
  },
  {
    id: "probe",
    rule: "reports that it can be used on this host",
    async run(on) {
      const { available, detail } = await on.executable.call("probe", {});
      if (!available) throw new Violation(`it is not available: ${detail}`);
    },
  },
  {
    id: "versions",
    rule: "reports the same versions when asked twice",
    async run(on) {
      const [first, second] = [
        await on.executable.call("versions", {}),
        await on.executable.call("versions", {}),
      ].map((versions) => JSON.stringify(versions));
      if (first !== second) throw new Violation(`${first ?? ""}, then ${second ?? ""}`);
    },
  },
];
