/**
 * The agent that is process 1 of each guest. Its sources are in native/guest/agent, and the host's
 * end is in ../agent. It is shipped as a program, so that a host needs no compiler.
 */
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { findProgram } from "../../system/programs.ts";
import { HOST_ARCHITECTURE } from "../../system/architecture.ts";

/** Name of the virtio-serial port between host and agent. */
export const AGENT_PORT = "templatecenter.agent";
/** Bytes of fresh entropy that a restored guest gets. */
export const ENTROPY_BYTES = 64;

const versions = new Map<string, string>();

/** The agent as a static executable. */
export const agentProgram = (architecture?: string): Buffer =>
  readFileSync(findProgram("agent", architecture));

/**
 * The agent's version. It includes a hash, so that the compatibility check notices every change.
 */
export function agentVersion(architecture = HOST_ARCHITECTURE): string {
  const version =
    versions.get(architecture) ??
    `1.2.0+${createHash("sha256").update(agentProgram(architecture)).digest("hex").slice(0, 8)}`;
  versions.set(architecture, version);
  return version;
}

/** The agents of release 0.2.0, and of 0.3.0 for amd64 and arm64. */
const EARLIER_AGENTS = ["1.2.0+4619582a", "1.2.0+1c47565d", "1.2.0+63bbaa78"];
/** The agents of the releases 0.4.0 and 0.5.0, each for amd64 and arm64. */
const RECENT_AGENTS = ["1.2.0+74a0bba8", "1.2.0+84d599c3", "1.2.0+19cc7b97", "1.2.0+aee99087"];

/** Whether the agent is too early for containers, and for holding programs. */
export const isEarlierAgent = (version: string): boolean => EARLIER_AGENTS.includes(version);

/**
 * Whether guest files with this agent can boot a base snapshot. The number does not tell, because
 * an agent of release 0.1.0 has the same number and cannot.
 */
export const canBootBase = (version: string, architecture?: string): boolean =>
  version === agentVersion(architecture) ||
  RECENT_AGENTS.includes(version) ||
  isEarlierAgent(version);

function isSince(version: string, wanted: number): boolean {
  const [, major = "0", minor = "0"] = /^(\d+)\.(\d+)\./.exec(version) ?? [];
  return Number(major) > 1 || (major === "1" && Number(minor) >= wanted);
}

/** Whether an agent of this version serves processes and files: since 1.2. */
export const supportsConnections = (version: string): boolean => isSince(version, 2);

/** Whether an agent of this version can flush the guest's file systems: since 1.1. */
export const canSync = (version: string): boolean => isSince(version, 1);
