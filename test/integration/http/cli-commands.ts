/** Lists the commands of both programs, for tests that try each command. */
import type { Argument, Command, Option } from "commander";
import { createCubeProgram } from "../../../src/cli/cubemastercli/program.ts";
import { registerLocal } from "../../../src/cli/host/local.ts";
import type { CliIo } from "../../../src/client/api/io.ts";
import type { CliShell } from "../../support/cli-shell.ts";
import { realClock, realRandom } from "../../support/http-app.ts";

export interface Leaf {
  readonly command: Command;
  readonly path: readonly string[];
  readonly calledAs: string;
  /** Works on this host instead of calling a daemon, so the tests must not reach its action. */
  readonly isLocal: boolean;
}

export const addLocal = (program: Command, io: CliIo): void =>
  registerLocal(program, io, { clock: realClock, random: realRandom, version: "1.2.3" });

function listLeaves(parent: Command, calledAs: string, above: string[] = []) {
  return parent.commands.flatMap((command): Omit<Leaf, "isLocal">[] => {
    const path = [...above, command.name()];
    const isGroup = command.commands.length > 0 && command.options.length === 0;
    const own = isGroup ? [] : [{ command, path, calledAs }];
    return [...own, ...listLeaves(command, calledAs, path)];
  });
}

export async function findLeaves(shell: CliShell): Promise<Leaf[]> {
  let leaves: Leaf[] = [];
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
  return leaves;
}

export const parse = (input: Option | Argument, text: string): unknown =>
  input.parseArg?.<unknown>(text, undefined);
