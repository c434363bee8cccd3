/**
 * The way out of a sandbox with `default_network: false`, which has one only through a network that
 * is not internal. Without a way out, its own rules wait in `suspended_network`, and rules that
 * deny everything take their place.
 */
import type { Caller } from "../access/roles.ts";
import { AppError } from "../base/errors.ts";
import { withoutFields, withoutUndefined } from "../base/fields.ts";
import type { NetworkChange } from "../base/network-schema.ts";
import type { NetworkConfig } from "../guest/egress/network-rules.ts";
import type { SandboxRequest } from "../records/request-schema.ts";
import { type ChangeOptions, withChangedNetwork, withStartNetwork } from "./inherited-network.ts";
import type { RunSandboxRequest } from "./sandbox-requests.ts";

/** The empty lists tell these rules from a user's own, which no network may replace. */
const NO_WAY_OUT: NetworkConfig = { allow_internet_access: false, allow_out: [], deny_out: [] };

/** Returns the sandbox's own rules if they are suspended. */
export function findSuspendedRules(spec: SandboxRequest): NetworkConfig | undefined {
  const { allow_internet_access, allow_out, deny_out } = spec.cube_network_config ?? {};
  const isClosed =
    allow_internet_access === false && allow_out?.length === 0 && deny_out?.length === 0;
  return isClosed ? spec.suspended_network : undefined;
}

/** Suspends or restores the sandbox's own rules. Returns the same object if nothing changes. */
export function withWayOut(spec: SandboxRequest, hasWayOut: boolean): SandboxRequest {
  const suspended = findSuspendedRules(spec);
  if (suspended === undefined) {
    const suspended_network = spec.cube_network_config ?? {};
    return hasWayOut ? spec : { ...spec, suspended_network, cube_network_config: NO_WAY_OUT };
  }
  if (!hasWayOut) return spec;
  const cube_network_config = Object.keys(suspended).length === 0 ? undefined : suspended;
  return withoutUndefined({ ...spec, cube_network_config, suspended_network: undefined });
}

const withoutSuspension = (spec: SandboxRequest): SandboxRequest =>
  withoutFields(withWayOut(spec, true), "suspended_network");

/** Changes a sandbox's own rules, which gives it no way out. @throws as `withChangedNetwork` */
export const withOwnRules = (
  spec: SandboxRequest,
  change: NetworkChange,
  caller: Caller | undefined,
  options?: ChangeOptions,
): SandboxRequest =>
  withWayOut(
    withChangedNetwork(withoutSuspension(spec), change, caller, options),
    findSuspendedRules(spec) === undefined,
  );

/**
 * Gives a new sandbox its rules. Without the default network it is closed until it joins a network.
 * @param template stays without a way out, unless the role write sends `default_network`
 * @throws AppError as `withStartNetwork`
 */
export function withStartAccess(
  template: SandboxRequest,
  request: Pick<RunSandboxRequest, "network" | "default_network">,
  caller: Caller | undefined,
): SandboxRequest {
  const isLifted = request.default_network !== undefined && caller?.role !== "use";
  const inherited = isLifted ? withWayOut(template, true) : template;
  const spec = withStartNetwork(
    withoutFields(inherited, "default_network", "suspended_network"),
    request.network,
    caller,
  );
  const { default_network } = request;
  if (default_network === undefined) return spec;
  return withWayOut({ ...spec, default_network }, default_network);
}

/** Applies `hide_localhost`. The role `use` cannot expose what a snapshot or template hides. */
export function withHiddenLocalhost(
  template: SandboxRequest,
  { hide_localhost }: Pick<RunSandboxRequest, "hide_localhost">,
  caller: Caller | undefined,
): SandboxRequest {
  if (hide_localhost === true) return { ...template, hide_localhost };
  if (hide_localhost === undefined || template.hide_localhost !== true) return template;
  if (caller?.role !== "use") return withoutFields(template, "hide_localhost");
  const text = "the template hides the guest's loopback: exposing it needs the role write";
  throw new AppError("forbidden", text, { meta: { role_needed: "write" } });
}

/** Reports whether a sandbox's networks decide about its way out. */
export const followsNetworks = (spec: SandboxRequest): boolean => spec.default_network === false;
