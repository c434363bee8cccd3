/** Decides why a host's guests do not run with KVM, and what its operator can do about that. */
import { shellWord } from "../base/text.ts";
import type { NodeFact } from "./node-fact.ts";

export type KvmDiagnosis = NonNullable<NodeFact["kvm_diagnosis"]>;

export interface KvmDevice {
  /** The error code of an attempt to open the device. Undefined if the device opens. */
  readonly openError: string | undefined;
  readonly gid: number;
  /** The group's name, or its number if it has no name. */
  readonly group: string;
  readonly mayGroupUse: boolean;
  /** `listed`: the account is a member, but this process has started without the group. */
  readonly membership: "active" | "listed" | "none";
}

export interface KvmHost {
  /** Undefined if `/dev/kvm` does not exist. */
  readonly device: KvmDevice | undefined;
  readonly user: string;
  readonly isContainer: boolean;
  readonly isVirtual: boolean;
  readonly usesPvm: boolean;
  /** The module for the processor's virtualization. Undefined without one, and on arm64. */
  readonly module: "kvm_intel" | "kvm_amd" | undefined;
}

export const CONFIGURED_EMULATION: KvmDiagnosis = {
  cause: 'the configuration has accelerator = "emulation"',
  remedy: 'set accelerator = "auto" or "kvm", and restart the daemon',
};

export const diagnoseForeignGuests = (architecture: string): KvmDiagnosis => ({
  cause: `${architecture} is not this host's architecture`,
  remedy: `run these guests on an ${architecture} host`,
});

const RESTART = "restart the daemon";

function diagnoseMissing({ isContainer, isVirtual, module }: KvmHost, state: string): KvmDiagnosis {
  if (isContainer)
    return {
      cause: `/dev/kvm ${state} in this container`,
      remedy: "start the container with `--device /dev/kvm` or a device plugin, on a host with KVM",
    };
  const cause = `/dev/kvm ${state}`;
  if (module !== undefined)
    return {
      cause,
      remedy: `run \`sudo modprobe ${module}\`; if that fails, enable virtualization in the firmware`,
    };
  return isVirtual
    ? {
        cause: `${cause}, and this virtual machine has no nested virtualization`,
        remedy: "enable nested virtualization in its hypervisor, or use a physical host",
      }
    : { cause, remedy: "enable virtualization in the firmware, or in this machine's hypervisor" };
}

function diagnoseDenied({ user, isContainer }: KvmHost, device: KvmDevice): KvmDiagnosis {
  const { gid, group, membership } = device;
  const denied = `the user ${user} may not open /dev/kvm`;
  const addTo = (name: string) =>
    `run \`sudo usermod -aG ${shellWord(name)} ${shellWord(user)}\`, log in again, and ${RESTART}`;
  if (device.openError === "EPERM" || (membership === "active" && device.mayGroupUse))
    return {
      cause: `${denied}, although the device's mode allows that`,
      remedy: isContainer
        ? "start the container with `--device /dev/kvm` or a device plugin; a mount is not enough"
        : "allow the device in the service's DeviceAllow, and in the policy of SELinux or AppArmor",
    };
  // Nobody should join root's group for the sake of one device.
  if (gid === 0 || !device.mayGroupUse) {
    const share = "`sudo groupadd -rf kvm && sudo chgrp kvm /dev/kvm && sudo chmod g+rw /dev/kvm`";
    return {
      cause: `${denied}, which no ordinary group may use`,
      remedy: isContainer
        ? `run ${share} on the host, and give the container that group`
        : `run ${share}, which lasts until the next boot; then ${addTo("kvm")}`,
    };
  }
  if (membership === "listed")
    return {
      cause: `${denied} yet: the daemon's login began before that user joined the group ${group}`,
      remedy: `log in again or run \`newgrp ${shellWord(group)}\`, and ${RESTART}`,
    };
  return {
    cause: `${denied}, which belongs to the group ${group}`,
    remedy: isContainer ? `start the container with \`--group-add ${gid}\`` : addTo(group),
  };
}

function diagnoseDevice(host: KvmHost): KvmDiagnosis {
  const { device } = host;
  if (device === undefined) return diagnoseMissing(host, "does not exist");
  const { openError } = device;
  if (openError === undefined)
    return { cause: "/dev/kvm has only just become usable", remedy: "wait for the next trial" };
  if (["EACCES", "EPERM"].includes(openError)) return diagnoseDenied(host, device);
  return diagnoseMissing(host, `cannot be opened (${openError})`);
}

const TRIAL_REMEDY =
  "stop any other hypervisor, such as VirtualBox, or raise kvm_trial_timeout if the host is busy " +
  "or virtual; the daemon repeats the trial by itself";

/** @param trialProblem why no trial guest has booted, if `/dev/kvm` could be opened */
export function diagnoseKvm(host: KvmHost, trialProblem?: string): KvmDiagnosis {
  const found =
    trialProblem === undefined
      ? diagnoseDevice(host)
      : { cause: trialProblem, remedy: TRIAL_REMEDY };
  if (!host.usesPvm) return found;
  // Neither access to the device nor more time would help.
  return {
    cause: `${found.cause}, and this host's KVM is kvm_pvm, which needs a special guest kernel`,
    remedy:
      "use a physical host, or a virtual machine with nested virtualization; PVM is not supported",
  };
}
