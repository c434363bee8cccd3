/** The options with which `run` and `sandbox run` start a command, as docker has them. */
import { InvalidArgumentError, Option, type Command } from "commander";
import { BUILTIN_IMAGE, LOCAL_IMAGE_FORMS } from "../../domain/core.ts";
import type { RunSandboxRequest } from "../../domain/index.ts";
import { parsePortMappings } from "../../client/sandboxes/port-range.ts";
import type { ProcessFlags } from "../../client/sandboxes/process-stream.ts";
import { addProcessFlags } from "./sandbox-exec.ts";
import { portMappingFlag } from "./sandbox-publish.ts";

export interface CommandFlags extends ProcessFlags {
  readonly rm?: boolean;
  readonly publish?: readonly string[];
  readonly publishHere?: readonly string[];
  readonly quiet?: boolean;
  readonly json?: boolean;
}

const isUdp = (text: string): boolean => text.endsWith("/udp");

function publishFlag(text: string, before?: readonly string[]): string[] {
  const { host = "127.0.0.1", candidates = [] } = parsePortMappings(text)[0] ?? {};
  if (isUdp(text) || (host === "127.0.0.1" && candidates.length <= 1))
    return portMappingFlag(text, before);
  throw new InvalidArgumentError(
    "a TCP port is published on one port of the node's 127.0.0.1: use --publish-here, or the gateway.",
  );
}

/** The ports that the sandbox's node publishes. */
export const listNodePorts = ({ publish }: CommandFlags): RunSandboxRequest["ports"] =>
  publish
    ?.filter((text) => !isUdp(text))
    .flatMap(parsePortMappings)
    .map(({ port, candidates: [host_port] }) => (host_port ? { port, host_port } : { port }));

/** The ports that this machine publishes. */
export const listClientPorts = ({ publish = [], publishHere = [] }: CommandFlags): string[] => [
  ...publish.filter(isUdp),
  ...publishHere,
];

export const addCommandFlags = (command: Command): Command =>
  addProcessFlags(command)
    .option("-d, --detach", "print the sandbox's id, and leave the command running")
    .option(
      "--rm",
      "delete the sandbox when its command ends, or when this client is killed on the sandbox's node",
    )
    .option(
      "-p, --publish <[host-port:]port>",
      "forward a port from 127.0.0.1 of the sandbox's node; PORT/udp from this machine (repeat)",
      publishFlag,
    )
    .option(
      "--publish-here <ports>",
      "publish [[ADDRESS:]HOST_PORT:]PORT[/udp] on this machine, as docker does (repeat)",
      portMappingFlag,
    )
    .option("-q, --quiet", "print no progress, and of a started sandbox only its id");

export const addImageFlags = (command: Command): Command =>
  addPullFlags(command)
    .option("--entrypoint <program>", "replaces the image's entrypoint and drops its command")
    .option("-P, --publish-all", "forward every TCP port that the image exposes")
    .addOption(
      new Option(
        "--pull <when>",
        "when to look for a newer image (default: missing; always for local images)",
      ).choices(["missing", "always", "never"]),
    );

export const addPullFlags = (command: Command): Command =>
  command
    .option(
      "--writable-layer-size <size>",
      "free space in an image's filesystem; a bare number is GiB (default: 10Gi)",
    )
    .option("--registry-username <name>", "registry user (default: the node's saved login)")
    .option("--registry-password-file <file>", "read the registry password from a file");

/** For the help of arguments that name an image. */
export const IMAGE_FORMS = `a registry's NAME[:TAG], ${BUILTIN_IMAGE} (needs no registry), ${LOCAL_IMAGE_FORMS}`;
