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
