/** Boots a template once with an exec driver: boot, readiness probe, snapshot, stop, publish. */
import { mkdir, rm, stat } from "node:fs/promises";
import { basename, join } from "node:path";
import {
  AppError,
  errorText,
  type Clock,
  type ComponentVersions,
  type DriverSnapshot,
  type GuestLog,
  type GuestSpec,
  type Log,
} from "../../domain/index.ts";
import { makeFolders } from "../../system/durable.ts";
import { awaitReady, describeProbe, probeHttp, probePort } from "../agent/readiness.ts";
import { exists } from "../vm/folders/sandbox-folders.ts";
import { workFolder } from "../vm/folders/snapshot-folders.ts";
import type { Executable } from "./call.ts";
import { toGuestRequest } from "./contract.ts";
import { translateError } from "./failure.ts";
import { toInstance } from "./sandbox-folder.ts";
import { publishSnapshot } from "./snapshot-folder.ts";

export interface TemplateBoot {
  readonly executable: Executable;
  readonly runtime: string;
  readonly templateId: string;
  readonly rootfsPath: string;
  readonly guest: GuestSpec;
  /** Final folder of the snapshot, which is first made under a temporary name. */
  readonly dir: string;
  readonly versions: ComponentVersions;
  readonly clock: Clock;
  readonly log: Log;
  readonly signal: AbortSignal;
  readonly onLog: GuestLog;
  readonly onStep: (step: string) => void;
}

/**
 * On failure neither files nor the instance are left behind.
 * @throws AppError guest_boot_failed, guest_probe_failed, snapshot_failed, with `console_tail`
 */
export async function bootTemplate(boot: TemplateBoot): Promise<DriverSnapshot> {
  const { executable, log } = boot;
  if (boot.guest.start !== undefined) {
    const what = "the driver exec starts no program beside a template's main process";
    throw new AppError("driver_unsupported", what);
  }
  const work = workFolder(boot.dir);
  const instance = toInstance(`boot-${basename(boot.dir)}`, work);
  await clearAway(boot, work);
  await makeFolders(instance.dir, 0o700);
  const stop = () => executable.call("stop", { instance }, { dir: instance.dir });
  try {
    return await bootAndFreeze(boot, work);
  } catch (error) {
    const isStopped = await stop().then(
      () => true,
      (failed: unknown) => {
        log.error("a template's instance could not be stopped", {
          dir: work,
          reason: errorText(failed),
        });
        return false;
      },
    );
    // An instance that could not be stopped keeps its folder, so that it is tried again.
    if (isStopped) await rm(work, { recursive: true, force: true });
    if (boot.signal.aborted) throw boot.signal.reason;
    throw error;
  }
}

/** Removes the leftovers of an earlier attempt, whose instance may still be running. */
async function clearAway({ executable, dir }: TemplateBoot, work: string): Promise<void> {
  if (!(await exists(work))) return;
  const instance = toInstance(`boot-${basename(dir)}`, work);
  await executable.call("stop", { instance }, { dir: instance.dir });
  await rm(work, { recursive: true, force: true });
}

async function bootAndFreeze(boot: TemplateBoot, work: string): Promise<DriverSnapshot> {
  const { executable, clock, signal, guest, templateId, rootfsPath, versions } = boot;
  const instance = toInstance(`boot-${basename(boot.dir)}`, work);
  const console_tail: string[] = [];
  const onLine = (line: string) => {
    console_tail.push(line);
    if (console_tail.length > 20) console_tail.shift();
    boot.onLog(line);
  };
  const options = { signal, onLine, dir: instance.dir };
  const rootfs = await stat(rootfsPath).catch(() => undefined);
  if (rootfs === undefined || rootfs.size === 0) {
    throw new AppError("guest_boot_failed", "the root filesystem is missing");
  }
  const began = clock.monotonic();
  const wrap =
    (code: "guest_boot_failed" | "snapshot_failed", what: string) => (error: unknown) => {
      const meant = translateError(error, code, what);
      if (!(meant instanceof AppError)) throw meant;
      throw new AppError(meant.code, meant.message, {
        cause: meant.cause,
        meta: { ...meant.meta, console_tail },
      });
    };
  boot.onStep(`booting with ${boot.runtime}`);
  const started = await executable
    .call(
      "boot",
      {
        instance,
        generation: 1,
        template_id: templateId,
        rootfs_path: rootfsPath,
        guest: toGuestRequest(guest),
      },
      options,
    )
    .catch(wrap("guest_boot_failed", "the guest did not start"));
  const booted = clock.monotonic();
  await ready(boot, started.instance.ports);
  const responded = clock.monotonic();
  boot.onStep(`ready ${Math.round(responded - began)} ms after the boot; taking the snapshot`);
  const target = join(work, "snapshot");
  await mkdir(target, { mode: 0o700 });
  const frozen = await executable
    .call("snapshot", { instance, snapshot: { dir: target }, live: false }, options)
    .catch(wrap("snapshot_failed", "the guest could not be snapshotted"));
  const saved = clock.monotonic();
  await executable.call("stop", { instance }, { dir: instance.dir });
  signal.throwIfAborted();
  const bytes = await publishSnapshot(target, boot.dir, {
    runtime: boot.runtime,
    rootfs_path: rootfsPath,
    description: frozen.description,
    versions,
    files: frozen.files,
  }).catch(
    wrap("snapshot_failed", "the guest's snapshot differs from what the executable reported"),
  );
  await rm(work, { recursive: true, force: true });
  const timings = {
    ...frozen.timings,
    booted_ms: Math.round(booted - began),
    first_answer_ms: Math.round(responded - began),
    snapshot_ms: Math.round(saved - responded),
    flush_ms: Math.round(clock.monotonic() - saved),
  };
  return { templateId, driver: "exec", dir: boot.dir, versions, bytes, timings };
}

/** Runs the readiness probe against the port that the executable reported. */
async function ready(
  { guest, clock, signal, onStep }: TemplateBoot,
  ports: Readonly<Record<string, { host: string; port: number }>>,
): Promise<void> {
  const missing = guest.exposedPorts.find((port) => ports[port] === undefined);
  if (missing !== undefined) {
    throw new AppError(
      "guest_boot_failed",
      `the executable reports no address for port ${missing}`,
    );
  }
  const { probe } = guest;
  const target = probe === undefined ? undefined : ports[probe.port];
  if (probe === undefined || target === undefined) return;
  onStep(`started; asking ${describeProbe(probe)}`);
  const check = probe.path === undefined ? probePort(target) : probeHttp(target, probe.path);
  await awaitReady(probe, check, { clock, signal });
}
