/** Sandboxes as E2B's clients see them. */
import {
  findDeadline,
  type Services,
  type SandboxInfo,
  type TemplateInfo,
} from "../../../domain/index.ts";
import type { AppContext } from "../kit/ports.ts";
import { egressView } from "./egress.ts";
import { sandboxDomain } from "./host.ts";
import { currentName, findExisting } from "./names.ts";
import type { E2bDeps } from "./route.ts";
import { diskSizeMb } from "./templates.ts";

/** The version of E2B's protocol that is served. Clients decide by it what they may use. */
export const ENVD_VERSION = "0.6.4";

/** Clients need an end time also for a sandbox without a timeout. */
const NO_END = "2999-01-01T00:00:00.000Z";

/** @param template undefined if it was deleted with force */
function aliasField(services: Services, template: TemplateInfo | undefined) {
  const alias = template === undefined ? "" : currentName(services, template);
  return alias === "" ? {} : { alias };
}

/**
 * The response with which a client can use the sandbox. A sandbox of another node must come with
 * its tokens.
 * @throws AppError sandbox_not_found, catalog_degraded
 */
export async function sandboxView(c: AppContext, sandbox: SandboxInfo, deps: E2bDeps) {
  const { sandbox_id, template_id, node_id, public_ports } = sandbox;
  const { envd, traffic } =
    sandbox.envd_token === undefined
      ? await deps.guests.tokens(sandbox_id, c.get("caller"))
      : { envd: sandbox.envd_token, traffic: sandbox.traffic_token };
  return {
    sandboxID: sandbox_id,
    templateID: template_id,
    ...aliasField(deps.services, findExisting(deps.services, template_id)),
    clientID: node_id,
    cpuCount: sandbox.cpu_count,
    memoryMB: sandbox.memory_mib,
    envdVersion: ENVD_VERSION,
    envdAccessToken: envd,
    domain: sandboxDomain(c),
    ...(public_ports === true ? {} : { trafficAccessToken: traffic }),
  };
}

export function infoView(services: Services, sandbox: SandboxInfo) {
  const { sandbox_id, template_id, node_id, status, network = {} } = sandbox;
  const template = findExisting(services, template_id);
  return {
    sandboxID: sandbox_id,
    templateID: template_id,
    ...aliasField(services, template),
    clientID: node_id,
    state: status === "PAUSED" ? "paused" : "running",
    // E2B has no such state. Its clients ignore the field.
    ...(sandbox.unreachable === true ? { unreachable: true } : {}),
    ...(status === "PAUSED" ? { pauseMode: sandbox.pause_mode ?? "full" } : {}),
    startedAt: sandbox.created_at,
    endAt: sandbox.end_at ?? sandbox.paused_at ?? NO_END,
    pausedRetentionSeconds: sandbox.delete_after_s ?? null,
    expiresAt: (status === "PAUSED" ? findDeadline(sandbox) : undefined) ?? null,
    cpuCount: sandbox.cpu_count ?? 1,
    memoryMB: sandbox.memory_mib ?? 0,
    maxCpuCount: sandbox.max_cpu_count,
    maxMemoryMB: sandbox.max_memory_mib,
    diskSizeMB: template === undefined ? 0 : diskSizeMb(template),
    envdVersion: ENVD_VERSION,
    metadata: sandbox.labels,
    lifecycle: {
      onTimeout: sandbox.on_timeout === "pause" ? "pause" : "kill",
      autoResume: sandbox.auto_resume === true,
    },
    ...(network.allow_internet_access === undefined
      ? {}
      : { allowInternetAccess: network.allow_internet_access }),
    network: {
      allowOut: network.allow_out ?? [],
      denyOut: network.deny_out ?? [],
      allowPublicTraffic: sandbox.public_ports === true,
      ...(sandbox.hide_localhost === true && { exposeLocalhostPorts: false }),
      maskRequestHost: sandbox.request_host,
      httpsPorts: sandbox.https_ports,
      ...egressView(sandbox.egress),
    },
    volumeMounts: (sandbox.volumes ?? []).map(({ name, path }) => ({ name, path })),
  };
}
