/** `import cubesandbox`: takes templates over from a CubeSandbox service. */
import type { Command } from "commander";
import { AppError } from "../../domain/core.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import type { CubeFlags } from "./import.ts";

const EXAMPLES = `
Examples:
  templatecenter import cubesandbox http://10.0.0.5:8089                list what could be taken
  templatecenter import cubesandbox http://10.0.0.5:8089 --all
  templatecenter import cubesandbox http://10.0.0.5:8089 web --rebuild
`;

/** Flags of `import FILE`, which are parsed there even behind this command's name. */
const OF_BUNDLES = { id: "--id", newId: "--new-id", name: "--name", trust: "--trust" };

/** Reads the flags, also those that `import` has as well. @throws AppError invalid_request */
function readFlags(command: Command): CubeFlags {
  const given = command.optsWithGlobals<CubeFlags & Record<string, unknown>>();
  for (const [name, flag] of Object.entries(OF_BUNDLES)) {
    if (given[name] === undefined) continue;
    throw new AppError("invalid_request", `${flag} is only for the import of a bundle`);
  }
  return given;
}

export function registerCubeSandbox(group: Command, context: CliContext): void {
  withJson(group.command("cubesandbox"))
    .description("take templates over from a CubeSandbox service, which keeps them")
    .argument("<url>", "address of CubeMaster")
    .argument("[names...]", "ids or names there; without any, lists what could be taken")
    .option("--all", "take every template that is not here yet")
    .option("--dry-run", "only print what would be done")
    .option("--rebuild", "build those again from their image whose root filesystem is gone")
    .option("--node <node>", "only these nodes may hold the templates (repeat)", collect)
    .option("--download-dir <dir>", "folder for downloads (default: in /var/tmp)")
    .option("--detach", "return once the daemon has everything, before the first boots have ended")
    .addHelpText("before", EXAMPLES)
    .action(async (url: string, names: string[], _own: CubeFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const { importFromCube } = await import("./import.ts");
        await importFromCube(context, client, url, names, readFlags(command));
      }),
    );
}
