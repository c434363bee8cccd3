/** Pauses and resumes the sandboxes of a driver. */
import { rm } from "node:fs/promises";
import type { Clock, DriverSandbox, GuestSpec, Log, Random } from "../../../domain/index.ts";
import type { SandboxEnds } from "../vm/exits.ts";
import type { GuestLinks } from "../vm/agent-connections.ts";
import type { Greeting } from "../vm/initialization.ts";
import { releaseMachine, type Machine } from "./machine.ts";
import { pauseGuest } from "../vm/pause.ts";
import { tidyPaused } from "./paused-folder.ts";
import type { RestoreDeps } from "../vm/restore.ts";
import { resumeGuest } from "./resume.ts";
import type { RunningSandboxes } from "../vm/running.ts";
import { endProcess } from "./vm-process.ts";

export interface PausesDeps {
  readonly running: RunningSandboxes;
  readonly links: GuestLinks;
  readonly ends: SandboxEnds;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly restoreDeps: () => Promise<RestoreDeps>;
  /** Folders that belong to work in progress. */
  readonly ownDirs: Set<string>;
  /** Uses a VM that has just begun to run as the sandbox's. */
  readonly take: (sandboxId: string, machine: Machine, greeting: Greeting) => void;
}

export class Pauses {
  readonly #deps: PausesDeps;

  constructor(deps: PausesDeps) {
    this.#deps = deps;
  }

  pause(sandboxId: string, signal: AbortSignal): Promise<DriverSandbox> {
    const { running, links, ends, clock, random, log } = this.#deps;
    return running.alone(sandboxId, signal, async (on) => {
      const began = clock.monotonic();
      const vmDir = running.folder(sandboxId);
      await pauseGuest({
        ...on,
        vmDir,
        clock,
        random,
        log,
        onStep: () => undefined,
        link: async () => (await links.of(sandboxId, on.qmp)).link,
      });
      // The end of its process is not the sandbox's.
      ends.forget(sandboxId);
      await links.close(sandboxId);
      const machine = running.get(sandboxId)?.machine;
      await endProcess(on.record.process, clock);
      if (machine !== undefined) releaseMachine(machine);
      running.delete(sandboxId);
      await tidyPaused(vmDir).catch((error: unknown) => {
        const fields = { sandbox_id: sandboxId, err: error };
        log.warn("files that a paused sandbox does not need could not be removed", fields);
      });
      const { pid: _ended, ...sandbox } = on.record.sandbox;
      return { ...sandbox, timings: { pausing_ms: Math.round(clock.monotonic() - began) } };
    });
  }

  resume(sandboxId: string, guest: GuestSpec, signal: AbortSignal): Promise<DriverSandbox> {
    const { running, ownDirs, log } = this.#deps;
    return running.alonePaused(sandboxId, signal, async (record, either) => {
      const dirs = running.foldersOf(sandboxId);
      for (const dir of [dirs.next, dirs.gone]) ownDirs.add(dir);
      try {
        const { machine, sandbox, ...greeting } = await resumeGuest({
          record,
          guest,
          dirs,
          signal: either,
          deps: await this.#deps.restoreDeps(),
          onSwitch: (one) => running.switching(one),
        });
        this.#deps.take(sandboxId, machine, greeting);
        await rm(dirs.gone, { recursive: true, force: true }).catch((error: unknown) => {
          const fields = { sandbox_id: sandboxId, err: error };
          log.warn("the state of a resumed sandbox could not be removed", fields);
        });
        return sandbox;
      } finally {
        for (const dir of [dirs.next, dirs.gone]) ownDirs.delete(dir);
      }
    });
  }
}
