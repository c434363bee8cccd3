/**
 * Finds out whether KVM runs guests on this host. `/dev/kvm` may open and still hang every guest,
 * or refuse their processor, so a trial guest boots with that processor and a time limit.
 */
import { finished } from "node:stream";
import { errorText } from "../../../domain/index.ts";
import { TRIAL_MARK } from "../../guest/guest-init.ts";
import { awaitProcessTime } from "../../vm/guests/boot-progress.ts";
import { quoteConsole, readConsole } from "../../vm/guests/console.ts";
import { kernelCommandLine, machineArguments, verboseParameters } from "../command.ts";
import { describeGuestCpu, toCpuArgument } from "./guest-cpu.ts";
import { acceptsCpu, findHostCpu, type HostCpu } from "./host-cpu.ts";
import { findMachineType } from "../machines/machine-types.ts";
import { describeEnd, withTrialVm, type TrialDeps } from "./trial-vm.ts";

/** @returns the host's processor if a guest has booted, and otherwise why none has */
export async function tryKvm(
  deps: TrialDeps,
  signal: AbortSignal,
): Promise<{ readonly cpu: HostCpu } | { readonly problem: string }> {
  try {
    const cpu = await checkEnforce(deps, await findHostCpu(deps, "kvm", signal), signal);
    const problem = await findBootProblem(deps, toBootCpu(cpu, deps.isNested === true), signal);
    return problem === undefined ? { cpu } : { problem };
  } catch (error) {
    signal.throwIfAborted();
    return { problem: `a trial with /dev/kvm has failed: ${errorText(error)}` };
  }
}

const toBootCpu = (host: HostCpu, isNested: boolean): string =>
  toCpuArgument(host.model, describeGuestCpu(host, "kvm", isNested), host, "kvm");

/**
 * QEMU requests some features by itself, and no option turns them off: QEMU 10 adds cmp-legacy to
 * AMD guests with several processors. With `enforce`, a host that lacks it could run no such guest.
 */
async function checkEnforce(deps: TrialDeps, host: HostCpu, signal: AbortSignal): Promise<HostCpu> {
  if (host.offered.length === 0) return host;
  for (const isNested of [false, true]) {
    const cpu = toBootCpu(host, isNested);
    if (await acceptsCpu({ ...deps, accelerator: "kvm", cpu }, signal)) continue;
    deps.log.warn("QEMU refuses enforce here, so only the daemon checks guests' features", { cpu });
    return { ...host, refuses_enforce: true };
  }
  return host;
}

/**
 * Boots the kernel and the initial root without a disk. Progress does not extend the time limit,
 * because nested KVM can be slower than emulation. host.ts repeats a trial that has failed.
 */
function findBootProblem(
  deps: TrialDeps,
  cpu: string,
  signal: AbortSignal,
): Promise<string | undefined> {
  const { assets, clock, trialMs } = deps;
  const type = findMachineType(assets.record.architecture);
  const parameters = [...verboseParameters(type), "templatecenter.trial"];
  const args = [
    ...machineArguments(type, "kvm", cpu),
    ...["-m", `${assets.record.min_memory_mib}M`],
    ...["-kernel", assets.kernel, "-initrd", assets.initramfs],
    ...["-append", kernelCommandLine(type, "kvm", undefined, ...parameters)],
  ];
  const access = { read: [assets.kernel, assets.initramfs], usesKvm: true };
  signal.throwIfAborted();
  return withTrialVm(deps, { args, access }, async (vm, dir) => {
    const [booted, closed] = [new AbortController(), new AbortController()];
    const console = readConsole(vm.console, (line) => {
      if (line.includes(TRIAL_MARK)) booted.abort();
    });
    // The process may end before its last output has been read.
    finished(vm.console, { writable: false }, () => closed.abort());
    const ended = AbortSignal.any([signal, booted.signal, closed.signal]);
    await awaitProcessTime({ pid: vm.id.pid, limitMs: trialMs, clock, signal: ended }).catch(
      () => undefined,
    );
    signal.throwIfAborted();
    if (booted.signal.aborted) return undefined;
    deps.log.info("a trial guest did not boot with KVM", { detail: quoteConsole(console.tail()) });
    if (!closed.signal.aborted)
      return `/dev/kvm did not boot a trial guest in ${trialMs / 1_000} s (kvm_trial_timeout)`;
    return describeEnd("QEMU ended in a trial boot with /dev/kvm", dir);
  });
}
