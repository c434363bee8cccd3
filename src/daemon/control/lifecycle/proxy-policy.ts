/** Finds the rules and secrets that the proxy applies to a sandbox, a build or a booting template. */
import type { ProxyPolicy } from "../../../domain/index.ts";
import type { BuildEgress } from "../builds/build-secrets.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import type { EgressPolicies } from "../secrets/egress-policies.ts";
import { toRestrictedGuest } from "../deps/node-guest.ts";
import type { GuestPolicyDeps } from "../deps/guest-policy.ts";

interface PolicyDeps extends GuestPolicyDeps, NodeDeps<"records" | "isolateGuests"> {
  readonly sandboxes: Pick<Sandboxes, "findRow">;
  readonly egress: Pick<EgressPolicies, "open">;
  readonly buildEgress: BuildEgress;
}

/** A booting template has its network rules. Only a sandbox gets secrets and HTTP rules. */
function findBootPolicy(deps: PolicyDeps, guestId: string): ProxyPolicy | undefined {
  const { request, project } = deps.records.get("template", guestId) ?? {};
  if (request === undefined || request.egress !== undefined) return undefined;
  return { guestId, secrets: [], network: toRestrictedGuest(deps, request, { project }).network };
}

export async function findProxyPolicy(
  deps: PolicyDeps,
  guestId: string,
): Promise<ProxyPolicy | undefined> {
  const { sandboxes, egress, buildEgress } = deps;
  const { spec, info } = sandboxes.findRow(guestId) ?? {};
  const build = buildEgress.get(guestId);
  if (spec === undefined && build === undefined) return findBootPolicy(deps, guestId);
  const stored = spec?.egress ?? build?.egress;
  const opened = stored && (await egress.open(stored, (info ?? stored).project));
  return {
    guestId,
    secrets: [],
    network: spec && info ? toRestrictedGuest(deps, spec, info).network : build?.network,
    ...opened,
  };
}
