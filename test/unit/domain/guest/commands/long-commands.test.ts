/** Long commands are stored in a form that release 0.3.0 can read, and come back whole. */
import { expect, test } from "vitest";
import {
  fromMainCommand,
  sandboxRequestSchema,
  toMainCommand,
} from "../../../../../src/domain/index.ts";

/** The longest text that 0.3.0 stores in these fields. */
const OLD_LIMIT = 65_536;
const LONG = "x".repeat(OLD_LIMIT + 1);

test.each([
  ["a short", ["sh", "-c", "true"], false],
  ["a long", ["sh", "-c", LONG], true],
  ["a many-part", Array<string>(10_001).fill("a"), true],
])("%s main command is stored and started again", (_kind, command, isReplaced) => {
  const main_command = toMainCommand({ command, user: "me", env: { A: "b" }, main: true });
  expect(main_command.command).toEqual(
    isReplaced ? [expect.stringContaining("the field long")] : command,
  );
  const stored = sandboxRequestSchema.parse({ main_command }).main_command!;
  expect(fromMainCommand(stored)).toEqual({ command, user: "me" });
});

test("a main command that is too large for a record is refused", () => {
  const command = Array<string>(16).fill(LONG);
  expect(() => toMainCommand({ command })).toThrow("may have 1048576 bytes");
});
