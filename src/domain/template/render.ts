/** Shows the request that a sandbox of a template would be started with, without starting one. */
import { z } from "zod";
import { toGuestSpec } from "./create-request.ts";
import { networkWarning } from "../guest/egress/network-rules.ts";
import type { GuestNetworkMode } from "../guest/network/node-network.ts";
import { mergeRequest } from "./resolve.ts";
import type { RuntimeDriver } from "../guest/driver/runtime-driver.ts";
import type { TemplateRecord } from "../records/template-schema.ts";
import { sandboxRequestSchema, type SandboxRequest } from "../records/request-schema.ts";

export const renderedSchema = z.object({
  template_id: z.string(),
  kind: z.enum(["template", "snapshot"]),
  /** The request as the caller sent it. */
  api_request: sandboxRequestSchema,
  /** The request merged with the template's. */
  merged_request: sandboxRequestSchema,
  /** The guest that the node's driver would run. */
  host_request: z.looseObject({
    command: z.array(z.string()),
    args: z.array(z.string()),
    env: z.array(z.string()),
    working_dir: z.string(),
    user: z.string().optional(),
    cpu_millis: z.number(),
    memory_mib: z.number(),
    exposed_ports: z.array(z.number()),
    isolated: z.boolean().describe("the guest reaches nothing outside itself"),
    guest_network: z
      .string()
      .optional()
      .describe("the node's setting guest_network; rules can only restrict it further"),
    allow_out: z
      .array(z.string())
      .optional()
      .describe("enforced exceptions, which take precedence over deny_out"),
    deny_out: z.array(z.string()).optional().describe("0.0.0.0/0 names all destinations"),
    network_warning: z.string().optional().describe("rules that are not enforced, and why"),
    probe_port: z.number().optional(),
  }),
});
export type RenderedRequest = z.infer<typeof renderedSchema>;

export interface RenderingNode {
  /** Whether it cuts guests off from the network, whatever the request says. */
  readonly isolateGuests: boolean;
  readonly guestNetwork?: GuestNetworkMode;
  readonly driver: Pick<RuntimeDriver, "name" | "capabilities">;
}

export function renderRequest(
  request: SandboxRequest,
  template: TemplateRecord,
  { isolateGuests, guestNetwork, driver }: RenderingNode,
): RenderedRequest {
  const { template_id, kind } = template;
  const merged = { ...mergeRequest(request, template.request), template_id };
  const guest = toGuestSpec(merged, isolateGuests);
  const { isolated = false, network } = guest;
  const isEnforced = network === undefined || driver.capabilities.networkRules;
  const warning = networkWarning(merged.cube_network_config, driver, isolateGuests);
  return {
    template_id,
    kind,
    api_request: request,
    merged_request: merged,
    host_request: {
      command: [...guest.command],
      args: [...guest.args],
      env: [...guest.env],
      working_dir: guest.workingDir,
      ...(guest.user === undefined ? {} : { user: guest.user }),
      cpu_millis: guest.cpuMillis,
      memory_mib: guest.memoryMib,
      exposed_ports: [...guest.exposedPorts],
      isolated,
      ...(guestNetwork === undefined ? {} : { guest_network: guestNetwork }),
      ...(network === undefined || !isEnforced
        ? {}
        : { allow_out: [...network.allowOut], deny_out: [...network.denyOut] }),
      ...(warning === "" ? {} : { network_warning: warning }),
      ...(guest.probe === undefined ? {} : { probe_port: guest.probe.port }),
    },
  };
}
