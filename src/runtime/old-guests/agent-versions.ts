/** What an agent can do, as far as its version tells before there is a connection. */
import { AppError } from "../../domain/index.ts";

/** The agents of release 0.2.0, and of 0.3.0 for amd64 and arm64. */
const WITHOUT_CONTAINERS = ["1.2.0+4619582a", "1.2.0+1c47565d", "1.2.0+63bbaa78"];
/** The agents of the releases 0.4.0 and 0.5.0, each for amd64 and arm64. */
const WITH_CONTAINERS = ["1.2.0+74a0bba8", "1.2.0+84d599c3", "1.2.0+19cc7b97", "1.2.0+aee99087"];

function isSince(version: string, wanted: number): boolean {
  const [, major = "0", minor = "0"] = /^(\d+)\.(\d+)\./.exec(version) ?? [];
  return Number(major) > 1 || (major === "1" && Number(minor) >= wanted);
}

/** Whether the agent can flush the guest's file systems. */
export const canSync = (version: string): boolean => isSince(version, 1);

/** Whether the agent serves processes and files. legacy-agent.ts has the protocol of the others. */
export const supportsConnections = (version: string): boolean => isSince(version, 2);

/** Such an agent also checks no permissions in served volumes. */
export const lacksContainers = (version: string): boolean => WITHOUT_CONTAINERS.includes(version);

/** If true, only the agent's handshake tells whether it can hold the guest's programs. */
export const mayHoldPrograms = (version: string): boolean =>
  supportsConnections(version) && !lacksContainers(version);

/**
 * Whether guest files with this agent can boot a base snapshot. The number does not tell, because
 * an agent of release 0.1.0 has the same number and cannot.
 * @param shipped the version of the agent that `guest install` would install
 */
export const canBootBase = (version: string, shipped: string): boolean =>
  version === shipped || WITH_CONTAINERS.includes(version) || WITHOUT_CONTAINERS.includes(version);

/** @throws AppError driver_unsupported */
export function assertSupportsConnections(sandboxId: string, version: string): void {
  if (supportsConnections(version)) return;
  throw new AppError(
    "driver_unsupported",
    `sandbox ${sandboxId} has agent ${version || "of an unknown version"}, which cannot run ` +
      "commands or copy files; make its template again (`tpl redo`) for a newer one",
  );
}
