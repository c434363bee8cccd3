/**
 * Repeats a boot in which the guest's kernel has measured its timer wrongly. An emulated amd64
 * kernel measures for 100 ms. If a busy host suspends QEMU in that time, the guest's sleeps take
 * too long, or the kernel turns its only timer off and the first sleep never ends. Every sandbox
 * from a snapshot of that guest would inherit the fault, and no kernel parameter sets the
 * frequency.
 */
import { TIMER_MARK } from "../guest/guest-init.ts";
import type { VmProcess } from "../vm/hypervisor.ts";
import type { Qmp } from "./qmp.ts";

/** The last boot continues with the timer that it has. */
export const MAX_BOOTS = 4;

async function resetMachine(qmp: Qmp): Promise<void> {
  // With `-no-reboot`, a reset would end QEMU.
  await qmp.execute("set-action", { reboot: "reset" });
  await qmp.execute("system_reset");
  await qmp.execute("set-action", { reboot: "shutdown" });
}

export function retryBootOnWrongTimer(
  { console, agent }: Pick<VmProcess, "console" | "agent">,
  qmp: Qmp,
): void {
  let boots = 1;
  let rest = "";
  const onData = (bytes: Buffer | string) => {
    const text = rest + String(bytes);
    const hasMark = text.includes(TIMER_MARK);
    rest = hasMark ? "" : text.slice(-TIMER_MARK.length);
    if (!hasMark) return;
    // A reset fails only if QEMU has ended, which the caller of the boot reports.
    if (boots++ < MAX_BOOTS) resetMachine(qmp).catch(() => undefined);
    else console.write("\n");
  };
  // Unlike `on`, this does not start the stream before the console's reader is there.
  console.prependListener("data", onData);
  // Once the agent runs, the image's programs could write the mark as well.
  agent.prependOnceListener("data", () => console.off("data", onData));
}
