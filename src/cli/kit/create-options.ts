/**
 * The flags of `tpl create-from-image`, which keep the Go package's names, and the request that
 * they make.
 */
import { isIP } from "node:net";
import { InvalidArgumentError, type Command } from "commander";
import {
  BUILTIN_IMAGE,
  DEFAULT_GUEST_SIZE,
  LOCAL_IMAGE_FORMS,
  PROBE_DEFAULTS,
} from "../../domain/core.ts";
import type { CreateFromImageRequest } from "../../domain/index.ts";
import { collect } from "./context.ts";
import type { CliIo } from "../../client/api/io.ts";
import { readLabels, readVariables, withEnvFile, withLabelFile, type Pair } from "./pair-files.ts";
import { platformOption, CPU_UNIT } from "./shared-flags.ts";
import { mebibytes, wholeSeconds } from "./quantities.ts";
import { absoluteReference, registryPassword } from "../../client/sandboxes/image-source.ts";

export interface CreateFlags {
  readonly image: string;
  readonly writableLayerSize: string;
  readonly name?: string;
  readonly label?: string[];
  readonly labelFile?: string[];
  readonly exposePort?: number[];
  readonly instanceType?: string;
  readonly networkType?: string;
  readonly node?: string[];
  readonly onDemand?: boolean;
  readonly platform?: string;
  readonly copies?: number;
  readonly expireAfter?: number;
  readonly allowInternetAccess?: boolean;
  readonly allowOutCidr?: string[];
  readonly denyOutCidr?: string[];
  readonly registryUsername?: string;
  readonly registryPassword?: string;
  readonly registryPasswordStdin?: boolean;
  readonly registryPasswordFile?: string;
  readonly cmd?: string[];
  readonly arg?: string[];
  readonly env?: string[];
  readonly envFile?: string[];
  readonly user?: string;
  readonly dns?: string[];
  readonly probe?: number;
  readonly probePath?: string;
  readonly cpu: number;
  readonly memory: number;
  readonly withCubeCa?: boolean;
}

export function port(text: string): number {
  const value = Number(text);
  if (!/^\d+$/.test(text) || value < 1 || value > 65_535) {
    throw new InvalidArgumentError("a port is a whole number from 1 to 65535.");
  }
  return value;
}

export function positive(text: string): number {
  if (!/^[1-9]\d{0,8}$/.test(text))
    throw new InvalidArgumentError("must be a whole number above 0.");
  return Number(text);
}

export function pair(text: string, all: string[] | undefined): string[] {
  if (!/^[^=]+=/.test(text)) throw new InvalidArgumentError("must be written as KEY=VALUE.");
  return collect(text, all);
}

function address(text: string, all: string[] | undefined): string[] {
  if (isIP(text) === 0) throw new InvalidArgumentError("a DNS server is an IP address.");
  return collect(text, all);
}

export const withOnDemand = (command: Command): Command =>
  command
    .option("--on-demand", "store the image on a few nodes; the others fetch what sandboxes read")
    .option(
      "--copies <n>",
      "with --on-demand: nodes that hold the image whole (default: 2)",
      positive,
    );

/** Adds the flags to a command. */
export function addCreateFlags(command: Command): Command {
  return withOnDemand(withEnvFile(withLabelFile(command)))
    .addOption(platformOption("of the template (default: those of the nodes)"))
    .requiredOption(
      "--image <reference>",
      `as in docker pull, or ${BUILTIN_IMAGE}, ${LOCAL_IMAGE_FORMS}`,
    )
    .option(
      "--writable-layer-size <size>",
      "free space in the sandbox's filesystem, such as 512m or 2g; a bare number is GiB",
      "1Gi",
    )
    .option("--name <name>", "name of the template; commands accept it in place of the id")
    .option("--label <key=value>", "label (repeat for more)", pair)
    .option(
      "--expose-port <port>",
      "port that the guest serves (repeat for more)",
      (text, all?: number[]) => [...(all ?? []), port(text)],
    )
    .option("--instance-type <type>", "only cubebox, which is the default: a micro-VM")
    .option("--network-type <type>", "network type (default: tap)")
    .option("--node <id>", "node that gets a replica (repeat for more; default: all)", collect)
    .option(
      "--expire-after <duration>",
      "delete the template after it has had no sandbox for this long, such as 12h or 7d",
      wholeSeconds,
    )
    .option("--allow-internet-access", "let the guest reach the internet")
    .option("--no-allow-internet-access", "keep the guest off the internet")
    .option(
      "--allow-out-cidr <cidr>",
      "allow this network, and deny the rest (repeat for more)",
      collect,
    )
    .option("--deny-out-cidr <cidr>", "network the guest may not reach (repeat for more)", collect)
    .option("--registry-username <name>", "registry user")
    .option("--registry-password-stdin", "read the registry password from standard input")
    .option("--registry-password-file <file>", "read the registry password from a file")
    .option(
      "--registry-password <password>",
      "registry password; other users of this host can see it",
    )
    .option("--cmd <word>", "word of the command (repeat for more; default: the image's)", collect)
    .option("--arg <word>", "argument of the command (repeat for more)", collect)
    .option("--env <key=value>", "environment variable (repeat for more)", pair)
    .option("--user <user>", "name or number, optionally with :group (default: the image's)")
    .option("--dns <ip>", "DNS server (repeat)", address)
    .option("--probe <port>", "HTTP readiness probe on this port (default: first port)", port)
    .option(
      "--probe-path <path>",
      "path that must return a status from 200 to 399 (default: any response is enough)",
    )
    .option("--cpu <millicores>", `processors ${CPU_UNIT}`, positive, DEFAULT_GUEST_SIZE.cpuMillis)
    .option(
      "--memory <size>",
      "memory, such as 512m or 2g; a bare number is MiB",
      mebibytes,
      DEFAULT_GUEST_SIZE.memoryMib,
    )
    .option(
      "--with-cube-ca",
      "add the CubeEgress root CA to the image: the certificate of an egress proxy, which guests " +
        "must trust if their HTTPS traffic passes it (default: if this node has the file)",
    )
    .option("--no-with-cube-ca", "do not add the CubeEgress root CA");
}

/**
 * Builds the request from the flags. @throws AppError invalid_request when two flags give a
 * password
 */
export async function createRequest(
  io: CliIo,
  flags: CreateFlags,
): Promise<CreateFromImageRequest> {
  const password = await registryPassword(io, flags);
  const network = {
    allow_internet_access: flags.allowInternetAccess,
    allow_out: flags.allowOutCidr,
    deny_out: flags.denyOutCidr,
  };
  const hasNetwork = Object.values(network).some((value) => value !== undefined);
  return {
    source_image_ref: absoluteReference(flags.image),
    writable_layer_size: flags.writableLayerSize,
    display_name: flags.name,
    labels: await readLabels(flags),
    instance_type: flags.instanceType,
    network_type: flags.networkType,
    exposed_ports: flags.exposePort,
    distribution_scope: flags.node,
    on_demand: flags.onDemand,
    platform: flags.platform,
    copies: flags.copies,
    expire_after_s: flags.expireAfter,
    registry_username: flags.registryUsername,
    registry_password: password,
    with_cube_ca: flags.withCubeCa,
    cube_network_config: hasNetwork ? network : undefined,
    container_overrides: overrides(flags, await readVariables(io, flags)),
  };
}

function overrides(
  flags: CreateFlags,
  variables: readonly Pair[] | undefined,
): CreateFromImageRequest["container_overrides"] {
  const probePort = flags.probe ?? flags.exposePort?.[0];
  return {
    command: flags.cmd,
    args: flags.arg,
    envs: variables?.map(([key, value]) => ({ key, value })),
    security_context: flags.user === undefined ? undefined : { user: flags.user },
    dns_config: flags.dns === undefined ? undefined : { servers: flags.dns },
    resources: { cpu: `${flags.cpu}m`, mem: `${flags.memory}Mi` },
    probe:
      probePort === undefined
        ? undefined
        : {
            port: probePort,
            path: flags.probePath,
            ...PROBE_DEFAULTS,
          },
  };
}
