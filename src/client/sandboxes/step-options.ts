/** Translates docker's options for the steps of a build. The daemon checks their values. */
import type { BuildTemplateRequest } from "../../domain/index.ts";
import { parseExtraHost, type Ulimit } from "./docker-values.ts";

export interface StepFlags {
  /** Only `none` has an effect: with `host`, steps must not get around the node's rules. */
  readonly network?: string | undefined;
  readonly addHost?: readonly string[] | undefined;
  readonly ulimit?: readonly Ulimit[] | undefined;
}

export type StepOptions = Pick<
  BuildTemplateRequest,
  "step_network" | "step_hosts" | "step_ulimits"
>;

export const HOST_NETWORK_NOTE =
  "--network host gives the steps their usual network: localhost is the build's VM";

/** Sorts the lists, because clients send them in random order, and they are part of cache keys. */
export function toStepOptions({ network, addHost = [], ulimit = [] }: StepFlags): StepOptions {
  const byName = (a: { name: string }, b: { name: string }) =>
    Number(a.name > b.name) - Number(a.name < b.name);
  return {
    ...(network === "none" && { step_network: { allow_internet_access: false } }),
    ...(addHost.length > 0 && { step_hosts: addHost.map(parseExtraHost).sort(byName) }),
    ...(ulimit.length > 0 && {
      step_ulimits: ulimit.toSorted(byName) as StepOptions["step_ulimits"],
    }),
  };
}
