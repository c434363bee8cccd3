/** The options with which `run` and `sandbox run` start a command, as docker has them. */
import { InvalidArgumentError, Option, type Command } from "commander";
import type { RunSandboxRequest } from "../../../domain/index.ts";
import { port } from "../kit/create-options.ts";
import type { ProcessFlags } from "../../../client/sandboxes/process-stream.ts";
import { addProcessFlags } from "./sandbox-exec.ts";

type PublishedPorts = NonNullable<RunSandboxRequest["ports"]>;

export interface CommandFlags extends ProcessFlags {
  readonly rm?: boolean;
  readonly publish?: PublishedPorts;
  readonly quiet?: boolean;
  readonly json?: boolean;
}

/** Reads `PORT`, `HOST_PORT:PORT` or `127.0.0.1:[HOST_PORT]:PORT`, each also with `/tcp`. */
function publishedPort(text: string, before: PublishedPorts = []): PublishedPorts {
  const [, address = "127.0.0.1", host = "", guest] =
    /^(?:(?:(.+):)?(\d*):)?(\d+)(?:\/tcp)?$/.exec(text) ?? [];
  if (guest === undefined) {
    throw new InvalidArgumentError("must be one TCP port, as PORT or HOST_PORT:PORT.");
  }
  if (address !== "127.0.0.1") {
    throw new InvalidArgumentError(
      "ports are published on 127.0.0.1 of the node; other hosts reach them through its gateway.",
    );
  }
  const isFree = host === "" || host === "0";
  return [...before, { port: port(guest), ...(isFree ? {} : { host_port: port(host) }) }];
}

export const addCommandFlags = (command: Command): Command =>
  addProcessFlags(command)
    .option("-d, --detach", "print the sandbox's id, and leave the command running")
    .option("--rm", "delete the sandbox when its command ends, or when this client is killed")
    .option(
      "-p, --publish <[host-port:]port>",
      "forward a port from 127.0.0.1 of the sandbox's node (repeat)",
      publishedPort,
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
    .option("--writable-layer-size <size>", "free space in an image's filesystem (default: 10Gi)")
    .option("--registry-username <name>", "registry user (default: the node's saved login)")
    .option("--registry-password-file <file>", "read the registry password from a file");
