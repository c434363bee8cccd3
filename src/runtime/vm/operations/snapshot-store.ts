/** Makes, copies and removes the snapshots that no running sandbox is needed for. */
import {
  type DriverSnapshot,
  type RuntimeDriver,
  getArchitecture,
  isAppError,
  untilAborted,
} from "../../../domain/index.ts";
import { removeDurably } from "../../../system/durable.ts";
import { workFolder } from "../folders/snapshot-folders.ts";
import { findTemplateClass } from "../starts/size-classes.ts";
import { startAndSave } from "../starts/template-start.ts";
import type { SandboxStarts } from "./sandbox-starts.ts";
import type { Supervisor } from "../supervision/supervisor.ts";
import { copyFiles, exportFiles, importFiles } from "../snapshots/transfer.ts";

const ignore = (): void => undefined;

export function createSnapshotStore(vms: Supervisor, { bases }: SandboxStarts) {
  const { hypervisor, worker } = vms.deps;

  /** Ends the warm VMs of a snapshot that the work has replaced. */
  const write = (dir: string, work: () => Promise<DriverSnapshot>) =>
    vms.work.during([workFolder(dir)], async () => {
      const snapshot = await work();
      await worker.dropWarmVms(dir);
      return snapshot;
    });

  return {
    async makeSnapshot(input, options = {}) {
      const { onLog = ignore, onStep = ignore, withSpace } = options;
      const signal = vms.until(options.signal);
      signal.throwIfAborted();
      const deps = await untilAborted(vms.restoreDeps(), signal);
      const architecture = getArchitecture(input.guest);
      const assets = await hypervisor.assets(architecture);
      signal.throwIfAborted();
      const watchDisk = vms.disks.watchBoot({ templateId: input.templateId });
      const start = { ...input, ...deps, assets, signal, onLog, onStep, watchDisk, withSpace };
      const save = () => startAndSave(bases, { ...start, isOfTemplate: true });
      const sizeClass = input.usesBase === true ? findTemplateClass(input.guest) : undefined;
      if (sizeClass === undefined) return write(input.dir, save);
      const image = { ...input, sizeClass, architecture, memoryMib: input.guest.memoryMib };
      return write(input.dir, () =>
        bases.link(image, { signal, onStep, withSpace }).catch((error: unknown) => {
          if (!isAppError(error, "size_unavailable")) throw error;
          return save();
        }),
      );
    },
    async removeSnapshot({ dir }) {
      await worker.dropWarmVms(dir);
      await removeDurably(dir);
      hypervisor.layeredDisks.deps.content.noteRelease();
      bases.collectSoon();
    },
    flattenSnapshot: (input, { signal } = {}) => hypervisor.flatten(input, vms.until(signal)),
    flattenChanges: (input, { signal } = {}) => hypervisor.flattenChanges(input, vms.until(signal)),
    exportSnapshot: (snapshot, options = {}) => exportFiles(vms, snapshot, options),
    copySnapshot: (input, { signal } = {}) =>
      write(input.dir, () => copyFiles(hypervisor, input, signal)),
    importSnapshot: (input, { signal } = {}) =>
      write(input.dir, () => importFiles(hypervisor, input, signal)),
  } satisfies Partial<RuntimeDriver>;
}
