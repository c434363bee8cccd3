/** Reads what decides whether this process can use KVM. */
import { closeSync, existsSync, openSync, readFileSync, statSync } from "node:fs";
import { userInfo } from "node:os";
import type { KvmDevice, KvmHost } from "../../../domain/index.ts";
import { HOST_ARCHITECTURE } from "../../../system/architecture.ts";

const DEVICE = "/dev/kvm";
const PVM_MODULE = "/sys/module/kvm_pvm";
const CONTAINER_FILES = ["/.dockerenv", "/run/.containerenv"];

/** The device's mode shows neither a missing module nor a cgroup that denies the device. */
function findOpenError(device: string): string | undefined {
  try {
    closeSync(openSync(device, "r+"));
    return undefined;
  } catch (error) {
    const { code = "EIO" } = error as NodeJS.ErrnoException;
    // A process without free descriptors learns nothing about the device.
    return ["EMFILE", "ENFILE"].includes(code) ? undefined : code;
  }
}

/**
 * Reports whether this process may use KVM. Groups, permissions and modules can change that. Each
 * start asks, and a synchronous call costs the least.
 */
export const canOpenKvm = (architecture: string, device = DEVICE): boolean =>
  architecture === HOST_ARCHITECTURE && existsSync(device) && findOpenError(device) === undefined;

/** A missing or unreadable source only makes the diagnosis less precise. */
function tryRead<T>(read: () => T): T | undefined {
  try {
    return read();
  } catch {
    return undefined;
  }
}

const readText = (path: string): string => tryRead(() => readFileSync(path, "utf8").trim()) ?? "";

function readDevice(path: string, user: string): KvmDevice | undefined {
  const file = tryRead(() => statSync(path));
  if (file === undefined) return undefined;
  const { gid, mode } = file;
  const [group = String(gid), , , members = ""] =
    readText("/etc/group")
      .split("\n")
      .map((line) => line.split(":"))
      .find((fields) => fields[2] === String(gid)) ?? [];
  const inactive = members.split(",").includes(user) ? "listed" : "none";
  return {
    openError: findOpenError(path),
    gid,
    group,
    mayGroupUse: (mode & 0o060) === 0o060,
    membership: process.getgroups?.().includes(gid) === true ? "active" : inactive,
  };
}

function isContainer(): boolean {
  const { KUBERNETES_SERVICE_HOST, container = readText("/run/systemd/container") } = process.env;
  // systemd calls WSL a container, but its users manage the device as on any host.
  if (!["", "wsl"].includes(container) || KUBERNETES_SERVICE_HOST !== undefined) return true;
  return CONTAINER_FILES.some((path) => existsSync(path));
}

/** @param cpuinfo content of `/proc/cpuinfo` */
export function readKvmHost(cpuinfo: string, device = DEVICE): KvmHost {
  const flags = /^flags\s*:(.*)/m.exec(cpuinfo)?.[1]?.split(" ") ?? [];
  const module = flags.includes("vmx")
    ? "kvm_intel"
    : flags.includes("svm")
      ? "kvm_amd"
      : undefined;
  const user = tryRead(() => userInfo().username) ?? String(process.getuid?.());
  return {
    device: readDevice(device, user),
    user,
    isContainer: isContainer(),
    isVirtual: flags.includes("hypervisor"),
    // A built-in module has its folder even while another is in use, and has no `initstate`.
    usesPvm: existsSync(module === undefined ? PVM_MODULE : `${PVM_MODULE}/initstate`),
    module,
  };
}
