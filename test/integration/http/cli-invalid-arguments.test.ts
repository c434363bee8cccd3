/** Runs every command with each of its arguments invalid in turn. */
import type { Option } from "commander";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { openCliShell, type CliShell } from "../../support/cli-shell.ts";
import { addLocal, findLeaves, parse, type Leaf } from "./cli-commands.ts";

/** No number, name or choice, and no path that can be read or created. */
const INVALID = "/dev/null/invalid";

let shell: CliShell;
let leaves: Leaf[];

beforeAll(async () => {
  shell = await openCliShell();
  leaves = await findLeaves(shell);
});
afterAll(() => shell.close());

function isRejectedByParser(option: Option): boolean {
  try {
    parse(option, INVALID);
    return false;
  } catch {
    return true;
  }
}

/** Returns command lines with invalid arguments, and with each option invalid in turn. */
function invalidLines({ command, path, isLocal }: Leaf): string[][] {
  // An address must be that of the test's own server.
  const values = command.registeredArguments.map((one) =>
    one.name() === "url" ? shell.url : INVALID,
  );
  const line = [...path, ...values];
  const options = command.options.filter(({ required }) => required);
  const tried = isLocal ? options.filter(isRejectedByParser) : options;
  return [
    ...(isLocal ? [] : [line]),
    [...path, "--no-such-option", ...values],
    ...tried.map((option) => [...path, option.long!, INVALID, ...values]),
  ];
}

describe("invalid arguments", () => {
  test("never make a command fail without a message", async () => {
    const silent: string[] = [];
    let failures = 0;
    for (const leaf of leaves) {
      for (const line of invalidLines(leaf)) {
        const { code, out, err } = await shell.run(line, "", {
          calledAs: leaf.calledAs,
          extend: addLocal,
        });
        // A check such as `audit verify` prints its findings, and exits with 1.
        if (code === 0 || (code === 1 && out !== "")) continue;
        failures++;
        if (!/^(error|cubemastercli run fail): \S/m.test(err)) {
          silent.push(`${leaf.calledAs} ${line.join(" ")}`);
        }
      }
    }
    expect(silent).toEqual([]);
    expect(failures).toBeGreaterThan(leaves.length);
  });
});
