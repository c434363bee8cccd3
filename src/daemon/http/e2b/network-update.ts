/** Translates E2B's update of a sandbox's network, which changes only what it names. */
import { z } from "zod";
import type { EgressUpdate, NetworkChange, SandboxInfo } from "../../../domain/index.ts";
import { toNetworkConfig } from "./create-request.ts";
import { egressFieldsSchema, toEgressRules } from "./egress.ts";

export const updateNetworkSchema = z.object({
  ...egressFieldsSchema.shape,
  allowOut: z.array(z.string()).optional(),
  denyOut: z.array(z.string()).optional(),
  allow_internet_access: z.boolean().optional(),
});

/**
 * Leaves out the part that does not change.
 * @throws AppError invalid_request
 */
export function toNetworkUpdate(
  body: z.infer<typeof updateNetworkSchema>,
  sandbox: SandboxInfo,
): { network?: NetworkChange; egress?: EgressUpdate } {
  const { allowOut, denyOut, allow_internet_access: internet } = body;
  const network = toNetworkConfig(body, internet, "", {
    cube_network_config: sandbox.suspended_network ?? sandbox.network,
    inherited_network: sandbox.inherited_network,
  });
  const { rules = [], proxy } = toEgressRules(body) ?? {};
  const namesEgress = (body.rules ?? proxy) !== undefined;
  const isEmpty = !namesEgress && (allowOut ?? denyOut ?? internet) === undefined;
  // E2B's clients have no other ways to take back their own rules.
  const replace = isEmpty || internet === true || (network === undefined && denyOut !== undefined);
  const hasEgress = (sandbox.egress ?? rules[0] ?? proxy) !== undefined;
  return {
    ...((replace || network !== undefined) && { network: { ...network, replace } }),
    ...((namesEgress || isEmpty) &&
      hasEgress && { egress: { rules: body.rules ? rules : undefined, proxy } }),
  };
}
