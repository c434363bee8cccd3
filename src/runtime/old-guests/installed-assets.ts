/** Guest files that an earlier release has installed. They stay until `guest install` replaces them. */
import { AppError, type RunSandboxRequest, type SandboxInfo } from "../../domain/index.ts";
import { canBootBase, lacksContainers } from "./agent-versions.ts";

interface InstalledAssets {
  readonly versions: { readonly agent_version: string };
  readonly record: { readonly takes_subnet: boolean };
  readonly installCommand: string;
}

/**
 * Refuses the agents before 1.2, which would never respond to the request to start the command.
 * @throws AppError guest_assets_missing
 */
export function assertBootable({ installCommand, versions }: InstalledAssets): void {
  if (!/^1\.[01]\.\d+\+/.test(versions.agent_version)) return;
  const text = `the guest files are those of an earlier release; run: ${installCommand}`;
  throw new AppError("guest_assets_missing", text);
}

/** @throws AppError size_unavailable unless `canBootBase` */
export function assertBootsBase(assets: InstalledAssets, shipped: string): void {
  if (canBootBase(assets.versions.agent_version, shipped)) return;
  const hint = `on that node, run: ${assets.installCommand}`;
  const what = "the node's guest files are from another release";
  throw new AppError("size_unavailable", what, { meta: { hint } });
}

/** @throws AppError guest_assets_missing if the guest boots only with the default addresses */
export function assertTakesSubnet({ record, installCommand }: InstalledAssets): void {
  if (record.takes_subnet) return;
  const what = `the node's guest files are too old for guest_subnet; run: ${installCommand}`;
  throw new AppError("guest_assets_missing", what);
}

/**
 * Warns of the options that have no effect in a new sandbox.
 * @param agentVersion that of the guest files on the sandbox's node
 */
export function withIgnoredOptions(
  sandbox: SandboxInfo,
  { guest = {} }: RunSandboxRequest,
  agentVersion: string,
): SandboxInfo {
  if (!lacksContainers(agentVersion)) return sandbox;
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
