/** `sandbox publish`, which `run` starts in the background for the ports of this machine. */
import { type Command, InvalidArgumentError } from "commander";
import type { Client } from "../../client/api/client.ts";
import type { CliIo } from "../../client/api/io.ts";
import { toStatePath } from "../../client/api/state-folder.ts";
import { parsePortMappings } from "../../client/sandboxes/port-range.ts";
import { AppError } from "../../domain/core.ts";
import { startInBackground, toClientEnvironment } from "../kit/background.ts";
import type { CliContext } from "../kit/context.ts";
import { toLines } from "../../client/api/plain-text.ts";

export function portMappingFlag(text: string, before: readonly string[] = []): string[] {
  if (parsePortMappings(text).length > 0) return [...before, text];
  throw new InvalidArgumentError(
    "must be [[ADDRESS:]HOST_PORT:]PORT[/udp], with ports from 1 to 65535 or ranges of one length.",
  );
}

export function registerPublish(group: Command, context: CliContext): void {
  group
    .command("publish")
    .description("publish TCP and UDP ports on this machine, until the sandbox is deleted")
    .argument("<sandbox>", "sandbox id or name")
    .argument("<ports...>", "[[ADDRESS:]HOST_PORT:]PORT[/udp], also with ranges", portMappingFlag)
    .action((id: string, ports: string[], _flags: object, command: Command) =>
      context.withClient(command, async (client) => {
        const sandbox = await client.call("GET /v1/sandboxes/{id}", { params: { id } });
        const { publishPorts } = await import("../../client/sandboxes/port-publisher.ts");
        const { whileDataLasts } = await import("../../client/api/data-watch.ts");
        await whileDataLasts(context.io, client, (gone) => {
          const io = {
            ...context.io,
            interrupted: AbortSignal.any([context.io.interrupted, gone]),
          };
          return publishPorts(io, client, sandbox, ports.flatMap(parsePortMappings));
        });
      }),
    );
}

/** @returns a line for each port, when all listen @throws AppError invalid_request */
export async function publishInBackground(
  io: CliIo,
  client: Client,
  sandboxId: string,
  ports: readonly string[],
): Promise<string[]> {
  const { child, readLog } = await startInBackground(
    ["sandbox", "publish", sandboxId, ...ports],
    toStatePath(io, "ports.log"),
    { env: toClientEnvironment(io, client), isPrivate: true },
  );
  const count = ports.flatMap(parsePortMappings).length;
  let text = "";
  for await (const part of child.stdout ?? []) {
    text += String(part);
    if (text.split("\n").length > count) return toLines(text);
  }
  const reason = /^error: (.*)/m.exec(await readLog())?.[1];
  throw new AppError("invalid_request", reason ?? "the process for the published ports has ended");
}
