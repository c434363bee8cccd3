/** Long commands are stored in a form that release 0.2.0 can read, and come back whole. */
import { expect, test } from "vitest";
import {
  fromMainCommand,
  packLongTexts,
  parseStoredBuild,
  sandboxRequestSchema,
  toMainCommand,
  type BuildTemplateRequest,
} from "../../../../src/domain/index.ts";

/** The longest text that 0.2.0 accepts in these fields. */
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

test("only a build with long texts is packed, and keeps the digests that it gets later", () => {
  const short: BuildTemplateRequest = {
    stages: [{ image: "app", steps: [{ type: "run", words: ["sh", "-c", LONG.slice(1)] }] }],
  };
  expect(packLongTexts(short)).toEqual(short);
  const image_digests = { app: `sha256:${"0".repeat(64)}` };
  const builds: BuildTemplateRequest[] = [
    { stages: [{ image: "app", steps: [{ type: "run", words: ["sh"], input: LONG }] }] },
    { stages: [{ image: "app", steps: [{ type: "env", values: [["A", LONG]] }] }] },
    { ...short, start: { command: LONG } },
  ];
  for (const build of builds) {
    const first = parseStoredBuild({ build: packLongTexts(build) })!;
    const stored = packLongTexts({ ...first, image_digests });
    expect(JSON.stringify({ ...stored, image_digests: {} }).length).toBeLessThan(OLD_LIMIT);
    expect(parseStoredBuild({ build: stored })).toEqual({ ...build, image_digests });
  }
});
