/** Applies a run's `TEMPLATECENTER_ACCELERATOR` where a daemon cannot simply inherit it. */
import type { AcceleratorSetting } from "../../src/domain/index.ts";
import { HOST_ARCHITECTURE } from "../../src/system/architecture.ts";

/** The runner has checked the value. */
export const readRunAccelerator = () =>
  (process.env["TEMPLATECENTER_ACCELERATOR"] ?? "auto") as AcceleratorSetting;

/** Lets the guests of projects run on a host without KVM. A host with KVM still uses it. */
export const PROJECTS_MAY_EMULATE = { TEMPLATECENTER_ALLOW_WEAK_ISOLATION: "emulation" };

/** Returns the variables of a daemon, without the run's accelerator if the daemon would refuse it. */
export function toDaemonEnvironment(
  flags: readonly string[],
  own: Readonly<Record<string, string>>,
): NodeJS.ProcessEnv {
  const readSetting = (key: string) =>
    flags.findLast((_, index) => flags[index - 1] === `--${key}`) ??
    own[`TEMPLATECENTER_${key.toUpperCase()}`];
  const hasForeignGuests =
    (readSetting("architectures") ?? HOST_ARCHITECTURE) !== HOST_ARCHITECTURE;
  const wouldRefuse =
    readSetting("driver") === "exec" || (hasForeignGuests && readRunAccelerator() === "kvm");
  return {
    ...process.env,
    ...PROJECTS_MAY_EMULATE,
    ...(wouldRefuse && { TEMPLATECENTER_ACCELERATOR: undefined }),
    ...own,
  };
}
