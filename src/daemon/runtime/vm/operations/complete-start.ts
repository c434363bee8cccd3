/** Gives a restored guest what its snapshot lacks. */
import { untilAborted } from "../../../../domain/index.ts";
import { AgentConnection } from "../../agent/agent-connection.ts";
import { enterImage } from "../../agent/guest-machine.ts";
import { applyGuestOptions, mountTmpfs } from "../../agent/guest-options.ts";
import { trustAtStart } from "../../agent/guest-trust.ts";
import { mountVolumes } from "../../agent/guest-volumes.ts";
import { roundTiming } from "../folders/snapshot-folders.ts";
import { startImageCommand } from "../starts/image-start.ts";
import type { RestoreInput } from "../starts/restore.ts";
import type { WarmVm } from "../starts/warm-pool.ts";
import type { LiveSandbox } from "../supervision/supervisor.ts";
import { growOrWarn } from "./live-volumes.ts";
import { resizeGuest } from "./resize.ts";

interface Completion
  extends
    Pick<RestoreInput, "guest" | "sizing" | "newOptions" | "volumes" | "isIdle">,
    Pick<WarmVm, "ports" | "awaitsImage"> {
  /** The guest's names for the drives of the volumes. */
  readonly drives: readonly string[];
  /** Also called after a failure. */
  readonly onResized?: () => void;
  /** Wraps the mounting of the volumes, which takes long if a volume is filled. */
  readonly whileMounting?: (mounting: Promise<void>) => Promise<void>;
  readonly onMain?: () => void;
  readonly skipReadiness?: AbortSignal | undefined;
}

/**
 * Sets the size, mounts the image and the volumes, and starts the command, in that order.
 * @returns the durations of the steps
 */
export async function completeStart(
  live: LiveSandbox,
  {
    guest,
    sizing,
    newOptions,
    volumes = [],
    isIdle = false,
    ports,
    awaitsImage,
    drives,
    onResized,
    whileMounting = (mounting) => mounting,
    onMain,
    skipReadiness,
  }: Completion,
): Promise<Record<string, number>> {
  const { clock, signal, connect } = live;
  const timings: Record<string, number> = {};
  const timed = async (name: string, work: () => Promise<void>) => {
    const began = clock.monotonic();
    await untilAborted(work(), signal);
    timings[`${name}_ms`] = roundTiming(clock.monotonic() - began);
  };
  const step = (name: string, work: (connection: AgentConnection) => Promise<void>) =>
    timed(name, () => connect().then(work));
  if (awaitsImage || sizing !== undefined)
    await step("size", () => resizeGuest(live, guest, { isNew: true }).finally(onResized));
  if (awaitsImage) await step("mount", enterImage);
  let options = (awaitsImage ? guest.options : newOptions) ?? {};
  if (volumes.length > 0) {
    // A later tmpfs would hide the volumes inside it.
    const { tmpfs, ...others } = options;
    options = others;
    const mounting = connect().then(async (connection) => {
      await mountTmpfs(connection, { tmpfs, container: others.container });
      await mountVolumes(connection, volumes, drives, guest);
    });
    await whileMounting(untilAborted(mounting, signal));
    await growOrWarn(live);
    live.noteDiskChange();
  }
  if (awaitsImage) {
    await step("command", (connection) =>
      startImageCommand({
        connection,
        guest: { ...guest, options },
        isIdle,
        ports,
        clock,
        signal,
        onMain,
        skipReadiness,
      }),
    );
    return timings;
  }
  const { trust } = guest;
  if (trust !== undefined) await timed("trust", () => trustAtStart(trust, connect));
  if (newOptions !== undefined)
    await step("options", (connection) =>
      applyGuestOptions(connection, options, guest.containerFolder),
    );
  return timings;
}
