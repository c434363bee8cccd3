/**
 * Builds QEMU's command line. A boot and a restore must describe the same machine, otherwise the
 * saved state does not fit. They differ only in the paths of memory, disk and state. Paths are
 * passed as JSON where QEMU accepts it, so that a comma in a folder's name cannot add an option.
 */
import { type GuestSpec, MIN_GUEST_MEMORY_MIB, describeArchitecture } from "../../domain/index.ts";
import { AGENT_PORT } from "../guest/guest-agent.ts";
import { MEMORY_FILES } from "../memory/saved-memory.ts";
import { countDrives } from "../vm/guests/drive-count.ts";
import type { MachineConfig } from "../vm/hypervisor.ts";
import { backingFile } from "../vm/folders/vm-folder.ts";
import { ROOTFS_NODE, ROOT_DRIVE, toDriveNode, type Drive } from "./drives/block-nodes.ts";
import type { Accelerator, BootFiles, MachineType } from "./machines/machine-type.ts";
import { networkArguments, type VmNetwork } from "./network/network.ts";
import { toRootfsNode, type RootfsFile } from "./drives/rootfs-node.ts";
import { driveArguments } from "./drives/volume-drives.ts";

/** The agent's port, and port 0, which QEMU reserves for a console. */
const SERIAL_PORTS = 2;

/** Files in a VM's folder. */
export const VM_FILES = {
  memory: MEMORY_FILES.full,
  /** How the memory layer is mapped, and which of its pages the balloon has given back since. */
  plan: "memory-plan",
  dropped: "scratch/dropped",

  /** The only folder in which QEMU may create files. */
  scratch: "scratch",
  devices: "scratch/devices",
  state: "state",

  /** Exists only while the QEMU of a restore starts. */
  firmware: "firmware",
  log: "qemu.log",
  qmp: "qmp.sock",
  agent: "agent.sock",
  incoming: "state.sock",
} as const;

/**
 * Files of the snapshot that a sandbox was started from, linked into its folder under these names.
 */
export const BACKING_FILES = {
  state: backingFile(VM_FILES.state),
} as const;

/** File descriptors that QEMU inherits, after the three standard ones. */
export const VM_FDS = {
  state: 3,
  qmp: 4,
  console: 5,
  qmpListener: 7,
  agentListener: 8,
  ownMonitor: 9,
} as const;

export const toMachineConfig = (
  guest: GuestSpec,
  cpu: string,
  volumeCount?: number,
): MachineConfig => ({
  cpu,
  memoryMib: Math.max(MIN_GUEST_MEMORY_MIB, Math.ceil(guest.memoryMib / 2) * 2),
  cpus: Math.max(1, Math.ceil(guest.cpuMillis / 1_000)),
  // Their names in the guest are known when it has booted.
  volumeDrives: Array.from({ length: countDrives(volumeCount) }, () => ""),
});

export interface VmOptions extends VmNetwork {
  readonly name: string;
  readonly type: MachineType;
  readonly accelerator: Accelerator;
  readonly machine: MachineConfig;
  /** The machine's processor with its exact features. Default: its model. */
  readonly cpu?: string;
  /** A file in place of the host's firmware. */
  readonly firmware?: string;
  /** Leaves QEMU's default devices in, because the state to load has them. */
  readonly keepsUnusedDevices?: boolean;
  /**
   * With `share`, writes reach the file; otherwise they are copy-on-write. A guest that is never
   * saved has no file, so that its memory takes no disk space.
   */
  readonly memory?: { readonly path: string; readonly share: boolean };
  /** The files of the memory layer over that file, in the order of the plan in the VM's folder. */
  readonly packs?: readonly string[];
  readonly disk: Drive;
  /** The folder with the MACs of disk layers. */
  readonly macsDir?: string | undefined;
  /** What lies below the disk's files. Absent for the disk of a volume. */
  readonly rootfs?: RootfsFile | undefined;
  /** It may get another root file system while it runs. */
  readonly changesRootfs?: boolean | undefined;
  /** The guest's syncs reach the host's disk. A booted disk is flushed when it is complete. */
  readonly syncsDisk?: boolean;
  /** At most as many as the machine has drives for them. */
  readonly volumes?: readonly Drive[];
  /** The console of a restored guest is read, as that of a booting guest always is. */
  readonly hasConsole?: boolean | undefined;
  readonly start:
    | {
        readonly boot: {
          kernel: string;
          files: BootFiles;
          tscKhz: number | undefined;
          parameters?: readonly string[];
          isVerbose?: boolean | undefined;
        };
      }
    /** Waits until it is told to read its state. */
    | "incoming";
}

/**
 * Most memory that an emulated guest's translated code takes on the host. QEMU empties a full cache
 * and translates again. Its default is 1 GiB for each VM.
 */
export const CODE_CACHE_MIB = 256;

export const machineArguments = (
  type: MachineType,
  accelerator: Accelerator,
  cpu: string,
  more = "",
): string[] => [
  ...["-nodefaults", "-no-user-config", "-no-reboot", "-display", "none"],
  ...["-M", `${describeArchitecture(type.architecture).machine},${type.properties}${more}`],
  // The time of a write to a merged page would tell a guest what other guests have in memory.
  ...["-M", "mem-merge=off"],
  ...["-cpu", type.toCpuOption(cpu, accelerator)],
  ...["-accel", accelerator === "tcg" ? `tcg,tb-size=${CODE_CACHE_MIB}` : accelerator],
];

/** The kernel's usual `HZ`. With another, only its short busy waits for hardware are off. */
const TICKS_PER_SECOND = 250;

/**
 * Without `lpj`, each further processor measures its delay loop by the timer's ticks. A kernel that
 * has turned its timer off would wait there for ever, before the init script could report the
 * timer.
 */
const counterParameters = (tscKhz: number): string[] => [
  `tsc_early_khz=${tscKhz}`,
  `lpj=${Math.round((tscKhz * 1_000) / TICKS_PER_SECOND)}`,
];

export const verboseParameters = (type: MachineType): string[] => [
  `earlyprintk=${type.console}`,
  "loglevel=7",
];

export const kernelCommandLine = (
  type: MachineType,
  accelerator: Accelerator,
  tscKhz: number | undefined,
  ...more: string[]
): string =>
  // The last two keep an idle guest from waking its host.
  [`console=${type.console}`, "panic=-1", "random.trust_cpu=on", "nowatchdog", "psi=0"]
    // Ubuntu's kernels would set much of a small guest's memory aside for kexec handover.
    .concat("kho=off")
    // Emulated processors have none of the flaws that these defences cover, and each defence costs
    // time.
    .concat(accelerator === "tcg" ? ["mitigations=off"] : [])
    // QEMU translates code anew for each address at which it runs. With random addresses, every
    // process would add its own translation of the C library, until the guest all but stands still.
    .concat(accelerator === "tcg" ? ["norandmaps"] : [])
    .concat(type.kernelParameters(accelerator))
    // Nobody logs in at the console. Without udev, systemd would wait 90 s for its device.
    .concat(`systemd.mask=serial-getty@${type.console}.service`)
    .concat(tscKhz === undefined ? [] : counterParameters(tscKhz), more)
    .join(" ");

/**
 * Is never inflated: the guest only reports its free pages, and QEMU drops its copies of them. Such
 * a page then reads as in the shared memory file, so the guest must not count on its contents.
 */
const BALLOON = "virtio-balloon-device,free-page-reporting=on,page-poison=off";

/** Arguments for a process whose working directory is the VM's own folder. */
export function vmArguments(vm: VmOptions): string[] {
  const memory = {
    "qom-type": vm.memory ? "memory-backend-file" : "memory-backend-ram",
    id: "ram",
    size: vm.machine.memoryMib * 1_048_576,
    ...(vm.memory && { "mem-path": vm.memory.path, share: vm.memory.share }),
    merge: false,
    // Linux refuses to reserve more than the host has, although most of it stays offline.
    ...(vm.machine.online === undefined ? {} : { reserve: false }),
  };
  const { rootfs, syncsDisk = false, keepsUnusedDevices = false } = vm;
  const disk = toDriveNode(ROOT_DRIVE, vm.disk, rootfs ? ROOTFS_NODE : null, syncsDisk);
  const words = [
    ...["-name", `guest=templatecenter-${vm.name}`],
    ...machineArguments(vm.type, vm.accelerator, vm.cpu ?? vm.machine.cpu, ",memory-backend=ram"),
    ...(keepsUnusedDevices ? [] : vm.type.withoutUnusedDevices),
    ...(vm.firmware === undefined ? [] : ["-bios", vm.firmware]),
    ...["-smp", String(vm.machine.cpus), "-m", `${vm.machine.memoryMib}M`],
    ...(rootfs ? ["-blockdev", JSON.stringify(toRootfsNode(rootfs))] : []),
    ...["-object", JSON.stringify(memory), "-blockdev", JSON.stringify(disk)],
    // The first control channel ends with the daemon. The second one is for the next daemon.
    ...["-chardev", `socket,id=qmp,fd=${VM_FDS.qmp}`, "-qmp", "chardev:qmp"],
    ...["-chardev", `socket,id=next,fd=${VM_FDS.qmpListener},server=on,wait=off`],
    ...["-qmp", "chardev:next"],
    // The third one lets the VM flush its guest without a daemon: see open-shim/shutdown.c.
    ...["-chardev", `socket,id=own,fd=${VM_FDS.ownMonitor}`, "-qmp", "chardev:own"],
    ...["-device", `virtio-blk-device,drive=${disk["node-name"]}`],
    ...networkArguments(vm),
    ...["-device", "virtio-rng-device"],
    ...["-device", `virtio-serial-device${keepsUnusedDevices ? "" : `,max_ports=${SERIAL_PORTS}`}`],
    ...["-chardev", `socket,id=agent,fd=${VM_FDS.agentListener},server=on,wait=off`],
    ...["-device", `virtserialport,chardev=agent,name=${AGENT_PORT}`],
    ...driveArguments(vm.machine.volumeDrives, vm.volumes ?? []),
    ...(vm.machine.hasBalloon === true ? ["-device", BALLOON] : []),
    ...(vm.start !== "incoming"
      ? [
          ...["-kernel", vm.start.boot.kernel, ...vm.start.boot.files.options],
          ...[
            "-append",
            kernelCommandLine(
              vm.type,
              vm.accelerator,
              vm.start.boot.tscKhz,
              ...(vm.start.boot.isVerbose === true ? verboseParameters(vm.type) : ["quiet"]),
              ...vm.start.boot.files.parameters,
              ...(vm.start.boot.parameters ?? []),
            ),
          ],
        ]
      : [
          // The state of a running guest must not run before it is told to.
          ...["-S", "-incoming", "defer"],
        ]),
    "-chardev",
    vm.start !== "incoming" || vm.hasConsole === true
      ? `socket,id=console,fd=${VM_FDS.console}`
      : // Bounded, so that a sandbox cannot fill the host's disk with its console output.
        "ringbuf,id=console,size=65536",
    ...["-serial", "chardev:console"],
  ];
  let places = 0;
  return words.map((word) =>
    /^virtio-\w+-device/.test(word) ? vm.type.placeDevice(word, places++) : word,
  );
}
