import {
  errorText,
  tcpPorts,
  isAppError,
  networkWarning,
  startsFromBase,
  type ArtifactRecord,
  type DriverSnapshot,
  type TemplateRecord,
  type Waiter,
  type WithSpace,
} from "../../../domain/index.ts";
import { toNodeGuest } from "../deps/node-guest.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { SpaceWaits } from "../disk/space-waits.ts";
import { snapshotBytes, withSpace, type Space } from "../disk/space.ts";
import type { JobLog } from "../jobs/job-log.ts";
import type { GuestPolicyDeps } from "../deps/guest-policy.ts";
import { repeatForNewPolicy } from "../deps/project-starts.ts";

export interface BootDeps
  extends GuestPolicyDeps, NodeDeps<"facts" | "isolateGuests" | "readNodeCertificates"> {
  readonly space: Pick<Space, "reserve">;
  readonly spaceWaits: Pick<SpaceWaits, "run">;
  readonly jobLog: Pick<JobLog, "append">;
}

interface BootPlace {
  readonly rootfsPath: string;
  readonly dir: string;
  readonly signal: AbortSignal;
}

/** The job waits for all its nodes, and the replica is tried again after its failure. */
const MAX_SPACE_WAIT_MS = 10 * 60_000;

/** Tells the job's leader of a wait: the replica has an error, although it is still being made. */
function createWaiter({ facts }: BootDeps, templateId: string): Waiter {
  const publish = async (error_code: string, error_message: string) => {
    if ((facts.get("replica", templateId)?.error_message ?? "") === error_message) return;
    await facts
      .update("replica", templateId, (replica) => ({ ...replica, error_code, error_message }))
      // A full disk may refuse the fact, which is only a notice.
      .catch(() => undefined);
  };
  return {
    pause: ({ message }) => void publish("disk_space_low", message),
    resume: () => publish("", ""),
  };
}

/**
 * Starts the template's guest once and snapshots it, or only links the node's base snapshot.
 * Reserves disk space for the memory that is saved.
 */
export async function bootReplica(
  deps: BootDeps,
  template: TemplateRecord,
  at: BootPlace,
): Promise<DriverSnapshot> {
  const { template_id, job_id: job = template_id, project } = template;
  return repeatForNewPolicy(
    deps,
    { owner: { project }, signal: at.signal },
    (signal) => bootOnce(deps, template, { ...at, signal }),
    () => deps.jobLog.append(job, "info", "the project's policy has changed: booting again"),
  );
}

async function bootOnce(
  deps: BootDeps,
  {
    template_id: templateId,
    job_id: job = templateId,
    request,
    on_demand,
    status,
    project,
  }: TemplateRecord,
  at: BootPlace,
): Promise<DriverSnapshot> {
  const { driver, space, jobLog, isolateGuests } = deps;
  const { signal, ...where } = at;
  const guest = toNodeGuest(deps, request, { project });
  const warning = networkWarning(request.cube_network_config, driver, isolateGuests);
  if (warning !== "") jobLog.append(job, "warn", warning);
  const usesBase = driver.capabilities.baseSnapshot && startsFromBase({ on_demand, request });
  const reserve: WithSpace = (bytes, work) => withSpace(space, bytes, work);
  const input = { templateId, guest, ...where };
  const options = {
    signal,
    onLog: (line: string) => jobLog.append(job, "debug", line),
    onStep: (name: string) => jobLog.append(job, "info", name),
  };
  const make = () =>
    driver.capabilities.baseSnapshot
      ? driver.makeSnapshot({ ...input, usesBase }, { ...options, withSpace: reserve })
      : reserve(driver.capabilities.runsGuests ? snapshotBytes(guest) : 0, () =>
          driver.makeSnapshot(input, options),
        );
  // A later replica is for a sandbox that another node may start sooner, or for a repair.
  if (status !== "PENDING") return make();
  const waiter = createWaiter(deps, templateId);
  return deps.spaceWaits.run(make, { signal, waiter, limitMs: MAX_SPACE_WAIT_MS });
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
