/** Warns about containers on nodes that have the guest files of an earlier release. */
import type { RunSandboxRequest } from "./sandbox-requests.ts";
import type { SandboxInfo } from "./sandbox.ts";

/** Adds a warning to a new sandbox if an earlier agent ignores some of its options. */
export function withIgnoredOptions(
  sandbox: SandboxInfo,
  { guest = {} }: RunSandboxRequest,
): SandboxInfo {
  const effects = [
    guest.container && "the command is not process 1",
    guest.container && "clients of published ports may count as local",
    guest.container && "UDP ports are not served",
    guest.log_blocking && "output does not wait for the daemon",
  ].filter(Boolean);
  if (effects.length === 0) return sandbox;
  const advice = "run `guest install` there, and create the sandbox again";
  const text = `node ${sandbox.node_id} has the guest files of an earlier release (${effects.join(", ")}): ${advice}`;
  return { ...sandbox, warning: [sandbox.warning ?? [], text].flat().join("; ") };
}
