/** Texts that both the lists and the `info` commands show. */
import { formatBytes } from "../../domain/core.ts";
import type { SandboxInfo, VolumeInfo } from "../../domain/index.ts";

/** Describes the forwarded ports of a sandbox: `80->127.0.0.1:37231`. */
export const portsText = (sandbox: SandboxInfo): string =>
  Object.entries(sandbox.ports)
    .map(([guest, { host, port }]) => `${guest}->${host}:${port}`)
    .join(", ");

/** Names the sandboxes that have the volume's disk, and those to which the volume is served. */
export function usersText({ used_by, needed_by = [], unreachable }: VolumeInfo): string {
  if (unreachable === true) return "UNREACHABLE";
  const served = needed_by.filter(
    ({ sandbox_id, status, shared }) =>
      shared && status !== "STOPPED" && used_by.every((user) => user.sandbox_id !== sandbox_id),
  );
  return [
    ...used_by.map((user) => `${user.sandbox_id}${user.read_only ? " (ro)" : ""}`),
    ...served.map(({ sandbox_id }) => `${sandbox_id} (served)`),
  ].join(", ");
}

export const usedText = ({ used_bytes, unreachable }: VolumeInfo): string =>
  unreachable === true ? "?" : formatBytes(used_bytes);
