import {
  errorText,
  tcpPorts,
  isAppError,
  networkWarning,
  startsFromBase,
  type ArtifactRecord,
  type DriverSnapshot,
  type RuntimeDriver,
  type TemplateRecord,
} from "../../../domain/index.ts";
import { toNodeGuest } from "../deps/node-guest.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { snapshotBytes, type Space } from "../disk/space.ts";
import type { JobLog } from "../jobs/job-log.ts";

export interface BootDeps extends NodeDeps<"isolateGuests" | "readNodeCertificates"> {
  readonly driver: RuntimeDriver;
  readonly space: Pick<Space, "reserve">;
  readonly jobLog: Pick<JobLog, "append">;
}

/** Memory that a node's base snapshot may have written, if this replica is the first to need it. */
const BASE_MIB = 256;

/**
 * Boots the template's guest once and snapshots it, or links the node's base snapshot. Reserves
 * disk space for the snapshot.
 */
export async function bootReplica(
  deps: BootDeps,
  { template_id: templateId, job_id: job = templateId, request, on_demand }: TemplateRecord,
  at: { readonly rootfsPath: string; readonly dir: string; readonly signal: AbortSignal },
): Promise<DriverSnapshot> {
  const { driver, space, jobLog, isolateGuests } = deps;
  const { signal, ...where } = at;
  const guest = toNodeGuest(deps, request);
  const warning = networkWarning(request.cube_network_config, driver, isolateGuests);
  if (warning !== "") jobLog.append(job, "warn", warning);
  const usesBase = driver.capabilities.baseSnapshot && startsFromBase({ on_demand, request });
  const saved = usesBase ? { ...guest, memoryMib: Math.min(guest.memoryMib, BASE_MIB) } : guest;
  const reservation = await space.reserve(
    driver.capabilities.runsGuests ? snapshotBytes(saved) : 0,
    "snapshot",
  );
  try {
    return await driver.makeSnapshot(
      { templateId, guest, ...where, ...(usesBase ? { usesBase } : {}) },
      {
        signal,
        onLog: (line) => jobLog.append(job, "debug", line),
        onStep: (name) => jobLog.append(job, "info", name),
      },
    );
  } finally {
    reservation.release();
  }
}

/** Describes why a replica has failed. After a probe, it names the ports that the image exposes. */
export function describeFailure(error: unknown, artifact: ArtifactRecord | undefined): string {
  const message = errorText(error);
  const probed = isAppError(error, "guest_probe_failed") ? error.meta["port"] : undefined;
  if (typeof probed !== "number" || artifact?.image_config === undefined) return message;
  const ports = tcpPorts(artifact.image_config.exposed_ports);
  if (ports.includes(probed)) return message;
  const named =
    ports.length === 0 ? "no port" : `port${ports.length > 1 ? "s" : ""} ${ports.join(", ")}`;
  return `${message}; the image exposes ${named}`;
}

/** Returns the last lines of the console of a boot that has failed. */
export const consoleTail = (error: unknown): string[] => {
  const tail = isAppError(error) ? error.meta["console_tail"] : undefined;
  return Array.isArray(tail) ? tail.map(String) : [];
};
