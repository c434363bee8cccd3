/** Lets the beginning of an id stand for the id, in every argument that names an object. */
import type { Command } from "commander";
import type { Client } from "../../../client/api/client.ts";
import type { CliContext } from "./context.ts";
import type { IdKind } from "../../../client/api/id-search.ts";

const KIND_OF_PREFIX: Readonly<Record<string, IdKind>> = {
  sb: "sandbox",
  tpl: "template",
  snap: "snapshot",
  rfs: "artifact",
};
/** Fewer than four digits are more likely a name, or an id that a user has chosen. */
const PARTIAL_ID = /^(?:(sb|tpl|snap|rfs)-[0-9a-f]{4,23}|[0-9a-f]{4}[0-9a-f-]{0,31})$/;
const ID_ARGUMENT = /^(sandbox|template|snapshot|artifact|job)(?:e?s)?$/;

/**
 * Returns the id that begins with the text, or else the text. Names and whole ids come first.
 * @throws AppError invalid_request when several ids begin with it
 */
export async function expandId(client: Client, kind: IdKind, text: string): Promise<string> {
  const match = PARTIAL_ID.exec(text);
  if (match === null) return text;
  const { findByPrefix } = await import("../../../client/api/id-search.ts");
  return findByPrefix(client, KIND_OF_PREFIX[match[1] ?? ""] ?? kind, text);
}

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
