/** A command line defines only the commands that it can reach; the user must see no difference. */
import type { Command } from "commander";
import { expect, test } from "vitest";
import { registerLocal } from "../../../src/cli/host/local.ts";
import type { CliIo } from "../../../src/client/api/io.ts";
import { runCli } from "../../../src/cli/run.ts";
import { fakeClock, steadyRandom } from "../../support/source-ports.ts";
import { createPrinter } from "../../../src/client/api/plain-text.ts";

async function run(...argv: string[]) {
  const programs: Command[] = [];
  let text = "";
  const write = createPrinter((part) => (text += part));
  const io = { out: write, err: write, env: {}, columns: 0 } as unknown as CliIo;
  const ports = { clock: fakeClock(), random: steadyRandom, version: "1" };
  const code = await runCli(argv, io, {
    version: "1",
    extraCommands(program, only) {
      registerLocal(program, io, ports, only);
      programs.push(program);
    },
  });
  return { code, text, commands: programs.at(-1)!.commands };
}

/** Includes the hidden options and commands. */
const describe = (command: Command) => [
  command.helpInformation(),
  command.options.map(({ flags }) => flags),
  command.commands.map((one) => one.name()),
];

/** Lists every command below these by each of its names, with the words that reach it. */
const listPaths = (commands: readonly Command[], above: string[] = []): [string[], Command][] =>
  commands.flatMap((command) =>
    [command.name(), ...command.aliases()].flatMap((name): [string[], Command][] => [
      [[...above, name], command],
      ...listPaths(command.commands, [...above, name]),
    ]),
  );

test("each command and alias is defined without the others, as it is with them", async () => {
  const all = listPaths((await run("help")).commands);
  expect(all.length).toBeGreaterThan(200);
  for (const [path, command] of all) {
    const line = path.join(" ");
    const { code, commands } = await run("--data-dir", "tag", "--token=job", ...path, "--help");
    expect(code, line).toBe(0);
    expect(commands.length, line).toBeLessThan(3);
    const [, alone] = listPaths(commands).find(([words]) => words.join(" ") === line)!;
    expect(describe(alone), line).toEqual(describe(command));
  }
});

test("the program's help is the same without the options of its commands", async () => {
  const { text } = await run("help");
  expect(text).toMatch(/^ {2}ps +\w/m);
  for (const argv of [["--help"], ["--server", "http://a", "-h"], []]) {
    expect((await run(...argv)).text).toBe(text);
  }
});

test("a mistyped command is compared with all commands", async () => {
  expect(await run("sandbx")).toMatchObject({
    code: 2,
    text: expect.stringContaining("Did you mean sandbox?") as unknown,
  });
});
