/** Texts that both the lists and the `info` commands show. */
import { formatBytes } from "../../../domain/core.ts";
import type { SandboxInfo, VolumeInfo } from "../../../domain/index.ts";

/** Describes the forwarded ports of a sandbox: `80->127.0.0.1:37231`. */
export const portsText = (one: SandboxInfo): string =>
  Object.entries(one.ports)
    .map(([guest, { host, port }]) => `${guest}->${host}:${port}`)
    .join(", ");

export const usersText = ({ used_by, unreachable }: VolumeInfo): string =>
  unreachable === true
    ? "UNREACHABLE"
    : used_by.map((one) => `${one.sandbox_id}${one.read_only ? " (ro)" : ""}`).join(", ");

export const usedText = ({ used_bytes, unreachable }: VolumeInfo): string =>
  unreachable === true ? "?" : formatBytes(used_bytes);
