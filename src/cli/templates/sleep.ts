/** `template sleep-after`: the idle time after which a template's sandboxes sleep. */
import type { Command } from "commander";
import { durationText } from "../../domain/core.ts";
import { withJson, type CliContext } from "../kit/context.ts";
import { defaultSleepTime } from "../kit/sleep-time.ts";
import { json } from "../kit/table.ts";

function describe(time: number | "none"): string {
  if (time === "none") return "sleep as their projects say";
  return time === 0 ? "never sleep" : `sleep when they have been idle for ${durationText(time)}`;
}

export function registerSleepAfter(group: Command, context: CliContext): void {
  withJson(group.command("sleep-after"))
    .description("set the idle time after which a template's new sandboxes sleep")
    .argument("<template>", "id or name")
    .argument("<time>", "such as 90s or 5m; never; or none: as their project", defaultSleepTime)
    .action(async (id: string, time: number | "none", flags: { json?: true }, command: Command) =>
      context.withClient(command, async (client) => {
        const body = { sleep_after_s: time === "none" ? null : time };
        const one = await client.call("PUT /v1/templates/{id}/sleep", { params: { id }, body });
        context.io.out(flags.json ? json(one) : `new sandboxes of ${id} ${describe(time)}\n`);
      }),
    );
}
