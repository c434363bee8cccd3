/** Gives a restored guest what its snapshot lacks. */
import { untilAborted } from "../../../domain/index.ts";
import { AgentConnection } from "../../agent/agent-connection.ts";
import { enterImage } from "../../agent/guest-machine.ts";
import { applyGuestOptions, mountTmpfs } from "../../agent/guest-options.ts";
import { trustAtStart } from "../../agent/guest-trust.ts";
import { mountVolumes, runMountSteps } from "../../agent/guest-volumes.ts";
import { hasOwnCommand, openGate } from "../../agent/mount-gate.ts";
import { planChecks, type MountStep } from "../../agent/mount-plan.ts";
import { roundTiming } from "../folders/snapshot-folders.ts";
import { unlessImageIsMissing } from "../guests/missing-image.ts";
import { listServedPaths } from "../guests/volumes.ts";
import { awaitReadiness, deferReadiness, startImageCommand } from "../starts/image-start.ts";
import type { RestoreInput } from "../starts/restore.ts";
import type { WarmVm } from "../starts/warm-pool.ts";
import type { LiveSandbox } from "../supervision/supervisor.ts";
import { growOrWarn } from "./live-volumes.ts";
import { resizeGuest } from "./resize.ts";

/**
 * What the programs of a restored guest have done before its mounts. A `template` can start anew
 * and a `snapshot` cannot. A `gated` command has not begun.
 */
export type SavedPrograms = "template" | "snapshot" | "gated" | "none";

interface Completion
  extends
    Pick<RestoreInput, "guest" | "sizing" | "newOptions" | "volumes" | "isIdle" | "servedPaths">,
    Pick<WarmVm, "ports" | "awaitsImage"> {
  /** Without effect if the guest awaits its image. */
  readonly programs: SavedPrograms;
  /** The guest's names for the drives of the volumes. */
  readonly drives: readonly string[];
  /** Also called after a failure. */
  readonly onResized?: () => void;
  /** Wraps the mounting of the volumes, which takes long if a volume is filled. */
  readonly whileMounting?: (mounting: Promise<void>) => Promise<void>;
  readonly onMain?: () => void;
  /** Called before the wait for a gated command's readiness. */
  readonly onGateOpen?: (() => void) | undefined;
  readonly skipReadiness?: AbortSignal | undefined;
}

function planMountChecks(completion: Completion): MountStep[] {
  const { programs, awaitsImage, volumes = [], newOptions: { tmpfs = [] } = {} } = completion;
  if (awaitsImage || (programs !== "template" && programs !== "snapshot")) return [];
  const disks = volumes.flatMap(({ mounts, mountPath }) => mounts ?? { path: mountPath });
  const paths = [...disks, ...tmpfs].map(({ path }) => path);
  return planChecks([...paths, ...listServedPaths(completion)], programs === "template");
}

/**
 * Sets the size, mounts the image and the volumes, and starts the command, in that order.
 * @returns the durations of the steps
 * @throws PathInUse; AppError fetch_failed
 */
export function completeStart(live: LiveSandbox, completion: Completion) {
  const { clock, hypervisor, record } = live;
  const diskNote = () => hypervisor.diskNote?.(record.process.pid);
  const watch = { clock, templateId: record.sandbox.templateId, diskNote };
  return unlessImageIsMissing(watch, runSteps(live, completion));
}

async function runSteps(live: LiveSandbox, completion: Completion) {
  const {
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
  } = completion;
  const awaitsServed = listServedPaths(completion).length > 0;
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
  const checks = planMountChecks(completion);
  const checksFirst = checks.length > 0 && (volumes.length === 0 || Boolean(options.tmpfs?.length));
  if (checksFirst) await step("check", (connection) => runMountSteps(connection, checks));
  if (volumes.length > 0) {
    // A later tmpfs would hide the volumes inside it.
    const { tmpfs, ...others } = options;
    options = others;
    const mounting = connect().then(async (connection) => {
      await mountTmpfs(connection, { tmpfs, container: others.container });
      await mountVolumes(connection, volumes, drives, guest, checksFirst ? [] : checks);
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
        isGated: awaitsServed && !isIdle && hasOwnCommand(guest),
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
  if (completion.programs === "gated")
    await step("command", async (connection) => {
      const start = { connection, guest, ports, clock, signal, skipReadiness };
      if (awaitsServed) return deferReadiness(start);
      await openGate(connection);
      completion.onGateOpen?.();
      await awaitReadiness(start);
    });
  return timings;
}
