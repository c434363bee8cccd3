/** Reads a build's options for its steps, as the classic route and BuildKit spell them. */
import { z } from "zod";
import {
  HOST_NETWORK_NOTE,
  type StepOptions,
  toStepOptions,
} from "../../sandboxes/step-options.ts";
import { parseUlimit } from "../../sandboxes/docker-values.ts";
import { DockerError } from "../protocol/errors.ts";
import type { Exchange, Query } from "../protocol/exchange.ts";
import { parseFields } from "../protocol/field-names.ts";
import { unsupported } from "./container-config.ts";

const REFUSED = ["remote", "outputs", "securityopt", "isolation", "cpuquota", "cpusetcpus"];
const OWN_VM = "the steps run in a VM of their own";
/** These options do not change the image. */
const WITHOUT_EFFECT = {
  shmsize: "/dev/shm may take half of the VM's memory",
  cachefrom: "builds use only the cluster's cache",
  cgroupparent: OWN_VM,
  cpushares: OWN_VM,
  cpuperiod: OWN_VM,
  cpusetmems: OWN_VM,
  memswap: OWN_VM,
};

const ulimitsSchema = z.array(z.object({ Name: z.string(), Soft: z.number(), Hard: z.number() }));

const isGiven = (call: Query, name: string): boolean =>
  !/^(|0|null|\[\]|default)$/.test(call.text(name));

function checkNetwork(network = ""): string {
  if (["", "default", "bridge", "host", "none"].includes(network)) return network;
  const { message } = unsupported(`a build on the network ${network}`);
  throw new DockerError(400, `${message}: use default, host or none`);
}

/** @throws DockerError for an option that the builder lacks */
export function readClassicOptions(call: Exchange): StepOptions {
  const refused = REFUSED.find((name) => isGiven(call, name));
  if (refused !== undefined) throw unsupported(`the option ${refused} of a build`);
  const ulimits = isGiven(call, "ulimits") ? parseFields(ulimitsSchema, call.text("ulimits")) : [];
  return toStepOptions({
    network: checkNetwork(call.text("networkmode")),
    addHost: isGiven(call, "extrahosts") ? call.url.searchParams.getAll("extrahosts") : [],
    ulimit: ulimits.map(({ Name: name, Soft: soft, Hard: hard }) => ({ name, soft, hard })),
  });
}

export const readBuildKitOptions = (options: ReadonlyMap<string, string>): StepOptions =>
  toStepOptions({
    network: checkNetwork(options.get("force-network-mode")),
    addHost: options.get("add-hosts")?.split(","),
    ulimit: options
      .get("ulimit")
      ?.split(",")
      .map((text) => {
        const ulimit = parseUlimit(text);
        if (ulimit === undefined) throw unsupported(`the ulimit ${text}`);
        return ulimit;
      }),
  });

export const listOptionNotes = (call: Query): string[] => [
  ...(call.text("networkmode") === "host" ? [HOST_NETWORK_NOTE] : []),
  ...Object.entries(WITHOUT_EFFECT)
    .filter(([name]) => isGiven(call, name))
    .map(([name, reason]) => `${name} has no effect: ${reason}`),
];
