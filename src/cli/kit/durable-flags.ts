/** Reads and shows the settings by which sandboxes outlive their node. */
import { InvalidArgumentError } from "commander";
import { durationText } from "../../domain/core.ts";
import type { SandboxInfo } from "../../domain/index.ts";
import { defaultSleepTime } from "./sleep-time.ts";

/** For a template or a project: `on`, `off`, or `none` for no setting. */
export function defaultDurable(text: string): boolean | "none" {
  if (text === "none") return text;
  if (text === "on" || text === "off") return text === "on";
  throw new InvalidArgumentError("expected on, off or none");
}

/** Accepts a duration, `never` or `none`. */
export const defaultInterval = defaultSleepTime;

export interface DurableDefaultFlags {
  readonly durable?: boolean | "none";
  readonly checkpointEvery?: number | "none";
}

export const durableDefaults = ({ durable, checkpointEvery }: DurableDefaultFlags) => ({
  durable: durable === "none" ? null : durable,
  checkpoint_every_s: checkpointEvery === "none" ? null : checkpointEvery,
});

type Shown = Pick<
  SandboxInfo,
  "durable" | "checkpoint_every_s" | "checkpoint" | "recovered" | "stale_copy_of"
>;

/** Says how much a sandbox may have lost with its node. */
export function recoveryText({ recovered }: Pick<Shown, "recovered">): string | undefined {
  if (recovered === undefined) return undefined;
  const { at, checkpoint_at, may_lack_work } = recovered;
  const age = durationText(
    Math.max(0, Math.round((Date.parse(at) - Date.parse(checkpoint_at)) / 1_000)),
  );
  const loss = may_lack_work ? "later work is lost" : "no work is lost";
  return `its node was lost; its checkpoint of ${checkpoint_at} was ${age} old, and ${loss}`;
}

/** The lines of a detail view of a sandbox or a template. */
export function durableLines(shown: Shown): (readonly [string, string])[] {
  const { durable, checkpoint_every_s: seconds, checkpoint, stale_copy_of } = shown;
  const lines = {
    durable: durable === undefined ? undefined : durable ? "yes" : "no",
    checkpoint_every:
      seconds === undefined ? undefined : seconds === 0 ? "never" : durationText(seconds),
    checkpoint:
      checkpoint &&
      `${checkpoint.taken_at}${checkpoint.is_current ? ", current" : ""}, on ${checkpoint.holders.join(", ") || "no other node"}`,
    recovered: recoveryText(shown),
    stale_copy_of,
  };
  return Object.entries(lines).flatMap(([name, text]) =>
    text === undefined ? [] : [[name, text] as const],
  );
}
