/** Tests the arguments of every command: forms of durations, and messages for invalid values. */
import type { Argument, Command, Option } from "commander";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { createCubeProgram } from "../../../src/daemon/cli/cubemastercli/program.ts";
import { registerLocal } from "../../../src/daemon/cli/host/local.ts";
import type { CliIo } from "../../../src/daemon/cli/kit/io.ts";
import { loadConfig } from "../../../src/daemon/host/config.ts";
import { openCliShell, type CliShell } from "../../support/cli-shell.ts";
import { realClock, realRandom } from "../../support/http-app.ts";
import { longTest } from "../../support/long.ts";

/** No number, name or choice, and no path that can be read or created. */
const INVALID = "/dev/null/invalid";
const DURATIONS = ["1500ms", "90s", "5min", "0.5h", "0h30m", "1m 30s", "0.01d"];

interface Leaf {
  readonly command: Command;
  readonly path: readonly string[];
  readonly calledAs: string;
  /** Works on this host instead of calling a daemon, so the tests must not reach its action. */
  readonly isLocal: boolean;
}

let shell: CliShell;
let leaves: Leaf[];

const addLocal = (program: Command, io: CliIo): void =>
  registerLocal(program, io, { clock: realClock, random: realRandom, version: "1.2.3" });

function listLeaves(parent: Command, calledAs: string, above: string[] = []) {
  return parent.commands.flatMap((command): Omit<Leaf, "isLocal">[] => {
    const path = [...above, command.name()];
    const isGroup = command.commands.length > 0 && command.options.length === 0;
    const own = isGroup ? [] : [{ command, path, calledAs }];
    return [...own, ...listLeaves(command, calledAs, path)];
  });
}

beforeAll(async () => {
  shell = await openCliShell();
  const extend = (program: Command, io: CliIo): void => {
    const remote = new Set(program.commands.map((command) => command.name()));
    // It would serve the standard input of the test's own process.
    remote.delete("mcp");
    addLocal(program, io);
    const own = listLeaves(program, "templatecenter");
    const cube = listLeaves(createCubeProgram(io, "1.2.3"), "cubemastercli");
    leaves = [
      ...own.map((leaf) => ({ ...leaf, isLocal: !remote.has(leaf.path[0]!) })),
      ...cube.map((leaf) => ({ ...leaf, isLocal: false })),
    ];
  };
  await shell.run("help", "", { extend });
});
afterAll(() => shell.close());

const lastArgument = (): unknown => shell.fixture.service.calls.at(-1)?.argument;

const parse = (input: Option | Argument, text: string): unknown =>
  input.parseArg?.<unknown>(text, undefined);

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
  longTest("never make a command fail without a message", async () => {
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

  test.each([
    ["sandbox timeout sb-1 soon", "'soon' is invalid for argument 'time'. must be seconds, or a"],
    ["sandbox exec -t sb-1 sh", "error: -t needs a terminal"],
  ])("of `%s` are named, with exit code 2", async (line, message) => {
    const { code, err } = await shell.run(line);
    expect([code, err]).toEqual([2, expect.stringContaining(message)]);
  });
});

describe("durations", () => {
  test("have the same forms in every option and argument", async () => {
    const refused: string[] = [];
    const tried = new Set<string>();
    for (const { command, path } of leaves) {
      const inputs = [
        ...command.options.filter(({ flags }) => /<(time|duration|seconds)>/.test(flags)),
        ...command.registeredArguments.filter((argument) => argument.name() === "time"),
      ];
      for (const input of inputs) {
        tried.add(input.name());
        const accept = async (text: string): Promise<unknown> => {
          if (input.parseArg !== undefined) return parse(input, text);
          if (path[0] === "daemon" || path[0] === "config") {
            const flags = { [input.name().replaceAll("-", "_")]: text };
            return loadConfig({ flags, environment: {}, hostname: "node-1" });
          }
          const { code, err } = await shell.run([...path, `--${input.name()}`, text]);
          if (code === 2) throw new Error(err);
          return code;
        };
        // A leader's term is at most 10 minutes.
        const texts = input.name() === "session-term" ? ["1500ms", "1m30s", "0.1h"] : DURATIONS;
        for (const text of texts) {
          await accept(text).catch(() => refused.push(`${path.join(" ")} ${input.name()} ${text}`));
        }
      }
    }
    expect(refused).toEqual([]);
    expect([...tried]).toEqual(
      expect.arrayContaining(["time", "timeout", "since", "job-deadline"]),
    );
  });

  test.each([
    ["1h30m", 5_400],
    ["90", 90],
    ["2d", 172_800],
    ["500ms", 1],
    ["0", 0],
    ["none", null],
  ])("`sandbox timeout ID %s` sends %s seconds", async (text, timeout_s) => {
    await shell.run(`sandbox timeout sb-1 ${text}`);
    expect(lastArgument()).toEqual({ id: "sb-1", timeout_s });
  });

  test.each(["run web", "resume sb-1", "fork sb-1"])(
    "`sandbox %s --timeout 1h30m` sends 5400 seconds",
    async (line) => {
      await shell.run(`sandbox ${line} --timeout 1h30m`);
      expect(lastArgument()).toMatchObject({ timeout_s: 5_400 });
    },
  );

  test("`token create --expires never` makes a token without an end", async () => {
    const { code } = await shell.run("token create --role read --name ci --expires never");
    expect([code, lastArgument()]).toEqual([0, { role: "read", name: "ci" }]);
  });
});
