/** The commands that set what a template's new sandboxes inherit. */
import type { Command } from "commander";
import { withJson, type CliContext } from "../kit/context.ts";
import {
  defaultDurable,
  defaultInterval,
  durableDefaults,
  type DurableDefaultFlags,
} from "../kit/durable-flags.ts";
import { json } from "../kit/table.ts";
import { durationText } from "../../domain/core.ts";
import { defaultSleepTime } from "../kit/sleep-time.ts";

type Flags = DurableDefaultFlags & { readonly json?: true };

const describeDurable = (durable: boolean | "none"): string =>
  durable === "none"
    ? "are durable as their projects say"
    : durable
      ? "are durable"
      : "are not durable";

/** `template durable`: whether a template's sandboxes outlive their node. */
export function registerDurable(group: Command, context: CliContext): void {
  withJson(group.command("durable"))
    .description("set whether a template's new sandboxes outlive their node")
    .argument("<template>", "id or name")
    .argument("<setting>", "on; off; or none: as their project", defaultDurable)
    .option(
      "--checkpoint-every <time>",
      "also copies them while they run; never; or none",
      defaultInterval,
    )
    .action(async (id: string, durable: boolean | "none", flags: Flags, command: Command) =>
      context.withClient(command, async (client) => {
        const body = durableDefaults({ ...flags, durable });
        const template = await client.call("PUT /v1/templates/{id}/durable", {
          params: { id },
          body,
        });
        context.io.out(
          flags.json ? json(template) : `new sandboxes of ${id} ${describeDurable(durable)}\n`,
        );
        const [only, second] = template.desired_nodes;
        if (durable === true && only !== undefined && second === undefined && !template.on_demand) {
          const why = "its sandboxes cannot continue on another node";
          context.io.err(`warning: only ${only} has the template, so ${why}\n`);
        }
      }),
    );
}

function describeSleep(time: number | "none"): string {
  if (time === "none") return "sleep as their projects say";
  return time === 0 ? "never sleep" : `sleep when they have been idle for ${durationText(time)}`;
}

/** `template sleep-after`: the idle time after which a template's sandboxes sleep. */
export function registerSleepAfter(group: Command, context: CliContext): void {
  withJson(group.command("sleep-after"))
    .description("set the idle time after which a template's new sandboxes sleep")
    .argument("<template>", "id or name")
    .argument("<time>", "such as 90s or 5m; never; or none: as their project", defaultSleepTime)
    .action(async (id: string, time: number | "none", flags: { json?: true }, command: Command) =>
      context.withClient(command, async (client) => {
        const body = { sleep_after_s: time === "none" ? null : time };
        const template = await client.call("PUT /v1/templates/{id}/sleep", {
          params: { id },
          body,
        });
        context.io.out(
          flags.json ? json(template) : `new sandboxes of ${id} ${describeSleep(time)}\n`,
        );
      }),
    );
}
