/** Lets the beginning of an id, or the name of an image, stand for an object in arguments. */
import type { Command } from "commander";
import type { CliContext } from "./context.ts";
import type { IdKind } from "../../client/api/id-search.ts";
import { PARTIAL_ID, expandId } from "../../client/api/id-prefix.ts";
import { isAppError } from "../../domain/core.ts";
import type { Client } from "../../client/api/client.ts";
import { findImageId } from "../../client/api/image-names.ts";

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

/** A template's own name comes first, as in `run`. */
const findUnlessTemplate = (client: Client, id: string): Promise<string | undefined> =>
  client.call("GET /v1/templates/{id}", { params: { id } }).then(
    () => undefined,
    (error: unknown) =>
      isAppError(error, "template_not_found") ? findImageId(client, id) : undefined,
  );

/** Lets the name of an image stand for its template, in every argument `<template>`. */
export function expandImageArguments(program: Command, context: CliContext): void {
  program.hook("preAction", async (_program, command) => {
    const at = command.registeredArguments.findIndex((argument) => argument.name() === "template");
    const text: unknown = command.processedArgs[at];
    // A start must not wait for a further request, and `run` finds images by itself.
    if (typeof text !== "string" || /^(?:tpl-|snap-|$)/.test(text) || command.name() === "run")
      return;
    // The command reports a daemon that does not respond, after it has checked its own options.
    const id = await context
      .withClient(command, (client) => findUnlessTemplate(client, text))
      .catch(() => undefined);
    command.processedArgs[at] = id ?? text;
  });
}
