/** Names, restores and removes the cgroups of VMs. The launcher creates them. */
import { readFile } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import type { HostIsolation, Log, Random } from "../../../domain/index.ts";
import { changeSettings, currentSettings, removeIfEmpty, writeSetting } from "./cgroup-files.ts";
import { toCgroupName, toCgroupSettings, type VmResources } from "./cgroup-settings.ts";
import { openCgroupTree, type CgroupMode, type CgroupTree } from "./cgroup-tree.ts";
import { foldersIn } from "../folders/sandbox-folders.ts";
import { RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import type { WorkQueues } from "../../../system/work/work-queues.ts";

export interface VmCgroup {
  readonly dir: string;
  /** The content of its files. */
  readonly settings: Readonly<Record<string, string>>;
  /** Call this when the VM has exited or has failed to start. */
  release(): void;
}

/** How a worker uses the main thread's `VmCgroups`. */
export interface WorkerCgroups extends Pick<VmCgroups, "change" | "sweepSoon"> {
  reserve(resources: VmResources): Promise<VmCgroup | undefined>;
}

interface CgroupDeps {
  readonly queues: WorkQueues;
  readonly random: Random;
  readonly log: Log;
}

/** A VM's network filter ends shortly after the VM. */
const SWEEP_DELAY_MS = 1_000;
const ID_BYTES = 6;
/** The kernel refuses to remove a cgroup that has processes, and systemd removes cgroups too. */
const BUSY_OR_GONE = new Set(["EBUSY", "ENOTEMPTY", "ENOENT", "ENODEV"]);

export class VmCgroups {
  readonly #tree: CgroupTree;
  readonly #deps: CgroupDeps;
  /** Names that are given out. Their cgroups are empty until the launcher has entered them. */
  readonly #inUse = new Set<string>();
  readonly #sweeps: WorkQueue;

  private constructor(tree: CgroupTree, deps: CgroupDeps) {
    this.#tree = tree;
    this.#deps = deps;
    this.#sweeps = deps.queues.start({
      name: "empty-cgroups",
      retry: RETRY.bulk,
      run: () => this.#removeEmpty(),
    });
  }

  /** Never fails: without cgroups, VMs run all the same, and `status` says why. */
  static async open(mode: CgroupMode, deps: CgroupDeps): Promise<VmCgroups> {
    const cgroups = new VmCgroups(await openCgroupTree(mode), deps);
    await cgroups.#sweeps.runNow();
    await cgroups.#restoreSettings().catch((err: unknown) => {
      deps.log.warn("the cgroups of VMs could not be listed", { err });
    });
    return cgroups;
  }

  status(): Pick<HostIsolation, "cgroup_controllers" | "cgroup_problem"> {
    const tree = this.#tree;
    if ("problem" in tree) return { cgroup_controllers: [], cgroup_problem: tree.problem };
    return { cgroup_controllers: [...tree.controllers] };
  }

  /** Describes the cgroup for a new VM. Undefined on a host without cgroups. */
  reserve(resources: VmResources): VmCgroup | undefined {
    if ("problem" in this.#tree) return undefined;
    const id = Buffer.from(this.#deps.random.bytes(ID_BYTES)).toString("hex");
    const name = toCgroupName(id, resources);
    this.#inUse.add(name);
    const release = () => {
      this.#inUse.delete(name);
      this.sweepSoon();
    };
    return { dir: join(this.#tree.vmsDir, name), settings: toCgroupSettings(name) ?? {}, release };
  }

  /** Changes the settings of a running VM. Does nothing for a VM without a cgroup. */
  async change(pid: number, resources: VmResources): Promise<void> {
    if ("problem" in this.#tree) return;
    const path = /^0::(.*)$/m.exec(await readFile(`/proc/${pid}/cgroup`, "utf8"))?.[1] ?? "";
    // After a resize the process is one level deeper.
    const own = [dirname(path), path].map((dir) => basename(dir)).find(toCgroupSettings);
    if (own === undefined) return;
    await changeSettings(join(this.#tree.vmsDir, own), toCgroupName("resized", resources), pid);
  }

  /** Call this when a VM may have exited. */
  sweepSoon(): void {
    if ("problem" in this.#tree) return;
    this.#sweeps.addAfter(SWEEP_DELAY_MS);
  }

  close(): void {
    void this.#sweeps.stop();
  }

  async #list(): Promise<{ name: string; dir: string }[]> {
    if ("problem" in this.#tree) return [];
    const { vmsDir } = this.#tree;
    const names = await foldersIn(vmsDir);
    return names.map((name) => ({ name, dir: join(vmsDir, name) }));
  }

  async #removeEmpty(): Promise<void> {
    const failures: unknown[] = [];
    for (const { name, dir } of await this.#list()) {
      if (this.#inUse.has(name)) continue;
      await removeIfEmpty(dir).catch((error: unknown) => {
        if (!BUSY_OR_GONE.has((error as NodeJS.ErrnoException).code ?? "")) failures.push(error);
      });
    }
    if (failures.length > 0) throw failures[0];
  }

  /** Gives the VMs of the last daemon their settings back. */
  async #restoreSettings(): Promise<void> {
    const restore = async (dir: string, file: string, value: string) => {
      try {
        await writeSetting(dir, file, value);
      } catch (error) {
        this.#deps.log.warn("a VM's limit could not be restored", { dir, file, err: error });
      }
    };
    for (const { name, dir } of await this.#list()) {
      const settings = Object.entries(await currentSettings(dir, name).catch(() => ({})));
      await Promise.all(settings.map(([file, value]) => restore(dir, file, value)));
    }
  }
}
