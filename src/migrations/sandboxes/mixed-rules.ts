/**
 * The network rules of a container of 0.3.0 also express the effect of its private networks. Only
 * the cluster knows these networks for certain, so such a container is first marked, and converted
 * when its node has read them.
 */
import { z } from "zod";
import {
  type SandboxInfo,
  type SandboxRequest,
  isContainer,
  toGuestNetwork,
  withWayOut,
  withoutFields,
} from "../../domain/index.ts";

const MARK = "has_mixed_rules";

/** The change of a sandbox's fields that goes with the result of `separateRules`. */
export const UNMARKED: Partial<SandboxInfo> = { [MARK]: undefined };

export const hasMixedRules = (info: SandboxInfo): boolean => info[MARK] === true;

const withoutBridgeSchema = z.object({
  config: z.object({
    NetworkDisabled: z.literal(false).optional(),
    HostConfig: z.object({ NetworkMode: z.string().regex(/^(?!(|default|bridge|none)$)/) }),
  }),
});

/** The docker-api of 0.3.0 has stored only in its own data that a container lacks the bridge. */
function lacksBridge({ client_data = "" }: SandboxRequest): boolean {
  try {
    return withoutBridgeSchema.safeParse(JSON.parse(client_data)).success;
  } catch {
    return false;
  }
}

export function markMixedRules(info: SandboxInfo, spec: SandboxRequest): SandboxInfo {
  const isMixed = spec.default_network === undefined && isContainer(info) && lacksBridge(spec);
  return isMixed ? { ...info, [MARK]: true } : info;
}

/** Rules that the container's networks do not explain are the user's. */
export function separateRules(
  { forked_from }: SandboxInfo,
  spec: SandboxRequest,
  hasWayOut: boolean,
): SandboxRequest {
  // A member that runs 0.5.0 converts the container too, but leaves the mark.
  if (spec.default_network !== undefined) return spec;
  const rules = spec.cube_network_config;
  const converted = { ...spec, default_network: false };
  if (hasWayOut || rules === undefined || forked_from !== undefined) return converted;
  if (rules.allow_internet_access === false && Object.keys(rules).length === 1)
    return withWayOut(withoutFields(converted, "cube_network_config"), false);
  // An upgrade must not cut off a container that its user has opened.
  return { ...spec, default_network: toGuestNetwork(rules).isolated !== true };
}
