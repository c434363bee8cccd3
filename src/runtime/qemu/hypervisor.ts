/** Runs a worker's micro-VMs with the distribution's QEMU. */
import { join } from "node:path";
import {
  AppError,
  type Clock,
  type ComponentVersions,
  DRIVER_CAPABILITIES,
  type HostIsolation,
  type Log,
  type NodeNetworkSource,
  findSavedArchitecture,
  toCapabilities,
  toDamagedFile,
  withSubnetVersion,
} from "../../domain/index.ts";
import { isDeadSocket } from "../agent/unix-socket.ts";
import { createDiskFolder, type DiskEntry, type DiskLocation } from "../disk/disk-folder.ts";
import { LayeredDisks } from "../disk/layered-disks.ts";
import type { GuestAssets } from "../guest/guest-assets.ts";
import { BASE_PARAMETER, SUBNET_PARAMETER } from "../guest/guest-init.ts";
import { assertKernelFits } from "../guest/kernel-memory.ts";
import type { MemoryDigests } from "../memory/memory-digests.ts";
import { hasPacks, readSavedMemory } from "../memory/saved-memory.ts";
import type { DiskServer } from "../nbd/disk-server.ts";
import { NodeRules, type ProxyAddress } from "../network/node-rules.ts";
import { toMemoryLimitMib } from "../vm/cgroups/cgroup-settings.ts";
import type { WorkerCgroups } from "../vm/cgroups/cgroups.ts";
import { snapshotDisk, vmDisk } from "../vm/folders/vm-folder.ts";
import { hasOfflineMemory, withRoomFor } from "../vm/guests/machine-size.ts";
import type {
  BootConfig,
  FoundVm,
  Hypervisor,
  MachineConfig,
  RestoreConfig,
  Vm,
  VmLauncher,
  VmProcess,
} from "../vm/hypervisor.ts";
import { toResources } from "./process/access.ts";
import { toRootDrive, type Drive } from "./drives/block-nodes.ts";
import { toMachineConfig, VM_FILES } from "./command.ts";
import { VmFilter } from "./network/filter.ts";
import { flattenChanges, flattenDisk } from "./drives/flatten.ts";
import { QEMU_FORMAT } from "./format.ts";
import { assertLayerMapped, writePlan } from "./memory/layer-plan.ts";
import { readMaps } from "./process/process-maps.ts";
import { assertReadOnly } from "./process/shared-files.ts";
import { killMachine, startMachine, withQemuLog, type MachineOptions } from "./machine.ts";
import { toBootFiles } from "./machines/machine-type.ts";
import { toVmNetwork } from "./network/network.ts";
import { offlineParameters } from "./memory/offline-memory.ts";
import { Qmp } from "./qmp.ts";
import { repairImage, type ReplayDeps } from "./drives/replay.ts";
import { toRootfsFile } from "./drives/rootfs-node.ts";
import { measureSave } from "./memory/save-size.ts";
import type { TriedQemus, UsableQemu } from "./host/tried-qemus.ts";
import { findVms } from "./process/vm-process.ts";
import { OwnQemuVm, QemuVm } from "./vm.ts";
import { withVolumeDrives } from "./drives/volume-drives.ts";
import { assertTakesSubnet } from "../old-guests/index.ts";

export interface QemuDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly qemus: TriedQemus;
  readonly isolation: HostIsolation;
  readonly nodeNetwork: NodeNetworkSource | undefined;
  readonly proxy: ProxyAddress | undefined;
  readonly cgroups: WorkerCgroups;
  readonly disks: Pick<DiskServer, "attach" | "expect" | "note"> | undefined;
  readonly layeredDisks: LayeredDisks;
  readonly memoryDigests: MemoryDigests;
  readonly copyRootfs: (path: string, to: string, signal: AbortSignal) => Promise<void>;
}

export class QemuHypervisor implements Hypervisor {
  readonly label = "QEMU";
  readonly capabilities = toCapabilities(DRIVER_CAPABILITIES);
  readonly format = QEMU_FORMAT;
  readonly find = findVms;
  readonly explain = withQemuLog;
  readonly measureSave = measureSave;
  readonly memoryDigests: MemoryDigests;
  readonly layeredDisks: LayeredDisks;
  readonly #deps: QemuDeps;
  readonly #nodeRules: NodeRules;
  readonly #ownPids = new Set<number>();

  constructor(deps: QemuDeps) {
    this.#deps = deps;
    this.layeredDisks = deps.layeredDisks;
    this.memoryDigests = deps.memoryDigests;
    this.#nodeRules = new NodeRules(deps.nodeNetwork, deps.proxy);
  }

  assets: Hypervisor["assets"] = (architecture) => this.#deps.qemus.readAssets(architecture);
  diskNote = (pid: number): string | undefined => this.#deps.disks?.note(pid);
  isolation = (): HostIsolation => this.#deps.isolation;
  needsTrialLoad = (saved: ComponentVersions): Promise<boolean> =>
    this.#deps.qemus.needsTrialLoad(saved);

  async launcher(): Promise<VmLauncher> {
    const getQemu = await this.#deps.qemus.awaitTrials();
    const forAssets = ({ record }: GuestAssets) => getQemu(record.architecture);
    const forSaved = ({ extra }: ComponentVersions) => getQemu(findSavedArchitecture(extra));
    return {
      bootVersions: (assets) => ({
        ...assets.versions,
        extra: withSubnetVersion(forAssets(assets).versions.ofBoot, this.#nodeRules.subnet),
      }),
      restoreVersions: (saved, { cpu }) => ({
        ...saved,
        // What is saved of a sandbox runs on nodes with any range.
        extra: withSubnetVersion(forSaved(saved).versions.ofRestore(saved.extra, cpu), undefined),
      }),
      boot: async (config, dir, signal) =>
        this.#boot(forAssets(config.assets), config, dir, signal),
      prepare: async (config, dir) =>
        this.#prepare(forSaved(config.snapshot.versions), config, dir),
    };
  }

  async #boot(
    { type, program, chosen, versions, noteFailure }: UsableQemu,
    config: BootConfig,
    dir: string,
    signal: AbortSignal,
  ) {
    const { guest, assets, isVerbose } = config;
    const { clock } = this.#deps;
    const { model: cpu } = chosen.cpu;
    if (versions.bootProblem !== undefined)
      throw new AppError("driver_unavailable", versions.bootProblem);
    assertKernelFits(assets.record, guest.memoryMib);
    const { subnet } = this.#nodeRules;
    if (subnet !== undefined) assertTakesSubnet(assets);
    const disk = await this.#createDisk(dir, config.disk, config.diskBytes, false);
    const machine = withRoomFor(
      {
        ...toMachineConfig(guest, cpu, config.volumeCount),
        hasBalloon: true,
        ...(subnet !== undefined && { subnet }),
      },
      config.maxSize,
    );
    versions.assertAddressable(machine.memoryMib);
    const files = hasOfflineMemory(machine)
      ? await type.prepareOfflineMemory(machine, assets.initramfs, dir)
      : toBootFiles(assets.initramfs);
    const parameters = [
      ...offlineParameters(machine),
      ...(config.isBase === true ? [BASE_PARAMETER] : []),
      ...(subnet === undefined ? [] : [`${SUBNET_PARAMETER}=${subnet}`]),
    ];
    // Without hard limits, under which the boot could miss its deadlines.
    const resources = toResources(chosen.accelerator, machine, { cpuMillis: guest.cpuMillis });
    const options: MachineOptions = {
      name: `boot-${config.templateId}`,
      type,
      accelerator: chosen.accelerator,
      machine,
      cpu: versions.toCpuArgument(cpu, versions.ofBoot),
      cgroup: await this.#deps.cgroups.reserve(resources),
      ...toVmNetwork(guest, this.#nodeRules.text, subnet),
      ...(config.isNeverSaved !== true && { memory: { path: VM_FILES.memory, share: true } }),
      disk,
      macsDir: this.layeredDisks.deps.macs?.dir,
      rootfs: await toRootfsFile(config.rootfsPath),
      disks: this.#deps.disks,
      guestPorts: config.guestPorts,
      start: {
        boot: { kernel: assets.kernel, files, tscKhz: chosen.tscKhz, parameters, isVerbose },
      },
    };
    // Only a snapshot's own volumes are booted with, so no other VM can ask for their writer.
    const started = await withVolumeDrives(this.layeredDisks, config.volumes ?? [], (volumes) =>
      startMachine(program, { ...options, volumes }, dir, undefined, clock, signal),
    ).catch(async (error: unknown) => {
      options.cgroup?.release();
      await noteFailure(error);
      throw error;
    });
    this.#own(started.process);
    return new OwnQemuVm(
      started,
      options.machine,
      await this.#connectFilter(started, subnet),
      this.#deps,
    );
  }

  async #prepare(
    { type, program, chosen, versions, noteLoad, noteFailure }: UsableQemu,
    config: RestoreConfig,
    dir: string,
  ) {
    const { snapshot, record } = config;
    const { clock } = this.#deps;
    const { extra: saved } = snapshot.versions;
    versions.assertFits(saved);
    const memory = await readSavedMemory(snapshot.dir);
    const savedDisk = config.disk ?? snapshotDisk(snapshot.dir);
    await Promise.all([
      this.memoryDigests.verify(memory),
      this.format.assertHeaders(snapshot.dir),
      this.layeredDisks.check(savedDisk),
    ]);
    if (hasPacks(memory)) await writePlan(dir, memory.layer.runs);
    const disk = await this.#createDisk(
      dir,
      savedDisk,
      record.diskBytes,
      config.isOwnState !== true,
    );
    const resources = toResources(chosen.accelerator, record.machine, config.resources);
    const options: MachineOptions = {
      name: snapshot.templateId,
      type,
      accelerator: chosen.accelerator,
      machine: record.machine,
      cpu: versions.toCpuArgument(
        record.machine.cpu,
        versions.ofRestore(saved, record.machine.cpu),
      ),
      cgroup: await this.#deps.cgroups.reserve(resources),
      limits: config.resources.limits,
      syncsDisk: config.resources.skipsDiskSync !== true,
      ...toVmNetwork(config.network, this.#nodeRules.text, record.machine.subnet),
      memory: { path: memory.fullPath, share: false },
      packs: memory.packPaths,
      disk,
      macsDir: this.layeredDisks.deps.macs?.dir,
      rootfs: await toRootfsFile(record.rootfsPath),
      changesRootfs: config.changesRootfs,
      disks: this.#deps.disks,
      guestPorts: config.guestPorts,
      hasConsole: config.hasConsole,
      start: "incoming",
    };
    const state = join(snapshot.dir, VM_FILES.state);
    const started = await withVolumeDrives(
      this.layeredDisks,
      config.volumes,
      async (volumes, written) => {
        const machine = await startMachine(program, { ...options, volumes }, dir, state, clock);
        this.#own(machine.process);
        try {
          for (const volume of written)
            await this.layeredDisks.noteWriter(volume, machine.process.id);
          return machine;
        } catch (error) {
          await killMachine(machine, clock);
          throw error;
        }
      },
    ).catch(async (error: unknown) => {
      options.cgroup?.release();
      await noteFailure(error);
      throw error;
    });
    const vm = new OwnQemuVm(
      started,
      record.machine,
      await this.#connectFilter(started, record.machine.subnet),
      this.#deps,
    );
    vm.assertMappings = async () => {
      const { pid } = started.process.id;
      const mappings = readMaps(pid);
      // A start that takes this VM from the pool renames its folder.
      await assertReadOnly(pid, vm.dir, started.access, mappings);
      await assertLayerMapped(pid, memory, mappings);
    };
    vm.onLoad = (isLoaded) => noteLoad(saved["qemu_version"], isLoaded);
    return vm;
  }

  /** Gives the VM in `dir` a new overlay over links to the files of another disk. */
  async #createDisk(
    dir: string,
    from: DiskLocation | undefined,
    sizeBytes: number,
    isInherited: boolean,
  ): Promise<Drive> {
    const create = async (below: readonly DiskEntry[]) => {
      const files = below.map((file) => ({ ...file, isInherited }));
      return createDiskFolder(
        vmDisk(dir).dir,
        await this.layeredDisks.withOverlay({ sizeBytes, files }),
      );
    };
    return toRootDrive(
      dir,
      await (from ? this.layeredDisks.read(from, ({ files }) => create(files)) : create([])),
    );
  }

  async attach(vm: FoundVm & Pick<Vm, "subnet">, signal: AbortSignal): Promise<Vm> {
    const { clock } = this.#deps;
    const path = join(vm.dir, VM_FILES.qmp);
    const qmp = await Qmp.open(path, clock, { signal }).catch((error: unknown) => {
      throw isDeadSocket(error) ? toDamagedFile(path, error) : error;
    });
    qmp.closed.addEventListener("abort", () => this.#deps.cgroups.sweepSoon());
    return new QemuVm(
      vm,
      qmp,
      await this.#connectFilter({ qmp, dir: vm.dir }, vm.subnet),
      this.#deps,
    );
  }

  async #connectFilter(
    { qmp, dir }: { qmp: Qmp; dir: string },
    subnet: string | undefined,
  ): Promise<VmFilter> {
    const filter = new VmFilter(qmp, subnet, this.#nodeRules, this.#deps.clock);
    await filter.connect(dir);
    return filter;
  }

  /** Protects a process from `reap` until it exits. */
  #own({ id, exited }: VmProcess): void {
    this.#ownPids.add(id.pid);
    void exited.then(() => this.#ownPids.delete(id.pid));
  }

  async memoryLimitMib(machine: MachineConfig): Promise<number> {
    return toMemoryLimitMib(
      toResources(await this.#deps.qemus.findAccelerator(), machine, { cpuMillis: 0 }),
    );
  }

  setResources: Hypervisor["setResources"] = async (pid, machine, guest) => {
    await this.#deps.cgroups.change(
      pid,
      toResources(await this.#deps.qemus.findAccelerator(), machine, guest),
    );
  };

  ownPids = (): readonly number[] => [...this.#ownPids];

  /** Programs and files for a guest that replays a journal. */
  async #replayDeps(): Promise<ReplayDeps> {
    const { program, chosen } = (await this.#deps.qemus.awaitTrials())();
    const assets = await this.assets();
    const onProcess = (process: VmProcess) => this.#own(process);
    const { clock, log, cgroups, layeredDisks, disks } = this.#deps;
    return { program, chosen, assets, clock, log, cgroups, layeredDisks, disks, onProcess };
  }

  flatten: Hypervisor["flatten"] = async (input, signal) => {
    const { readManifest } = this.layeredDisks.deps;
    const deps = { ...(await this.#replayDeps()), readManifest };
    return flattenDisk(input, { ...deps, copyRootfs: this.#deps.copyRootfs }, signal);
  };

  flattenChanges: Hypervisor["flattenChanges"] = async (input, signal) =>
    flattenChanges(input, await this.#replayDeps(), signal);

  repairVolume(path: string, signal: AbortSignal): Promise<void> {
    return repairImage(this.layeredDisks, path, () => this.#replayDeps(), signal);
  }
}
