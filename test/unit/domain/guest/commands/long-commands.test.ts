/** Long commands are stored in a form that release 0.3.0 can read, and come back whole. */
import { expect, test } from "vitest";
import {
  fromMainCommand,
  parseStoredBuild,
  sandboxRequestSchema,
  toMainCommand,
  type BuildTemplateRequest,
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
  expect(main_command.command).toEqual(isReplaced ? [expect.stringContaining("0.2.0")] : command);
  const stored = sandboxRequestSchema.parse({ main_command }).main_command!;
  expect(fromMainCommand(stored)).toEqual({ command, user: "me" });
});

test("a main command that is too large for a record is refused", () => {
  const command = Array<string>(16).fill(LONG);
  expect(() => toMainCommand({ command })).toThrow("may have 1048576 bytes");
});

test("a build with long texts is read as it is stored now, and as 0.3.0 has packed it", () => {
  const stages = [{ image: "scratch", steps: [] }];
  const image_digests = { app: `sha256:${"0".repeat(64)}` };
  const builds: BuildTemplateRequest[] = [
    { stages: [{ image: "app", steps: [{ type: "run", words: ["sh"], input: LONG }] }] },
    { stages: [{ image: "app", steps: [{ type: "env", values: [["A", LONG]] }] }] },
    { stages, start: { command: LONG } },
  ];
  for (const build of builds) {
    expect(parseStoredBuild({ build })).toEqual(build);
    const packed = { "steps with long texts": JSON.stringify(build) };
    const stored = { stages, image_digests: { ...image_digests, ...packed } };
    expect(parseStoredBuild({ build: stored })).toEqual({ ...build, image_digests });
  }
});
