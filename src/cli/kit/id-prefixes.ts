/** Lets the beginning of an id stand for the id, in every argument that names an object. */
import type { Command } from "commander";
import type { CliContext } from "./context.ts";
import type { IdKind } from "../../client/api/id-search.ts";
import { PARTIAL_ID, expandId } from "../../client/api/id-prefix.ts";

const ID_ARGUMENT = /^(sandbox|template|snapshot|artifact|job)(?:e?s)?$/;

/** Expands the arguments that are called `<sandbox>`, `<templates...>` and so on. */
export function expandIdArguments(program: Command, context: CliContext): void {
  program.hook("preAction", async (_program, command) => {
    for (const [at, argument] of command.registeredArguments.entries()) {
      const kind = ID_ARGUMENT.exec(argument.name())?.[1] as IdKind | undefined;
      const texts = [command.processedArgs[at] ?? []].flat().map(String);
      if (kind === undefined || !texts.some((text) => PARTIAL_ID.test(text))) continue;
      const ids = await context.withClient(command, async (client) => {
        const found: string[] = [];
        for (const text of texts) found.push(await expandId(client, kind, text));
        return found;
      });
      command.processedArgs[at] = argument.variadic ? ids : ids[0];
    }
  });
}
