/** Lets the name of an image stand for its template, in every argument `<template>`. */
import type { Command } from "commander";
import { isAppError } from "../../domain/core.ts";
import type { Client } from "../../client/api/client.ts";
import { findImageId } from "../../client/api/image-names.ts";
import type { CliContext } from "./context.ts";

/** A template's own name comes first, as in `run`. */
const findUnlessTemplate = (client: Client, id: string): Promise<string | undefined> =>
  client.call("GET /v1/templates/{id}", { params: { id } }).then(
    () => undefined,
    (error: unknown) =>
      isAppError(error, "template_not_found") ? findImageId(client, id) : undefined,
  );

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
