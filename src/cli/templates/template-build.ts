/** `tpl build`: makes a template from a Dockerfile. The translator is loaded when it is needed. */
import { Option, type Command } from "commander";
import { DEFAULT_GUEST_SIZE } from "../../domain/core.ts";
import type { BuildFlags } from "./build-run.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import { pair, port, positive } from "../kit/create-options.ts";
import { withLabelFile } from "../kit/pair-files.ts";
import { platformOption, CPU_UNIT, warnAboutSmallCpu, collectUlimit } from "../kit/shared-flags.ts";
import { mebibytes } from "../kit/quantities.ts";
import { withStorageFlags } from "../kit/storage-flags.ts";

export function registerBuild(group: Command, context: CliContext): void {
  withStorageFlags(withLabelFile(withJson(group.command("build"))))
    .addOption(platformOption("of the template (default: those of the nodes)"))
    .description("create a template from a Dockerfile, and wait for it")
    .argument("[dir]", "folder with the files that the Dockerfile copies", ".")
    .option("-f, --file <file>", "the Dockerfile; - reads standard input (default: DIR/Dockerfile)")
    .option("--name <name>", "name of the template; commands accept it in place of the id")
    .option("-t, --tag <tag>", "tag that the template gets when it is ready (repeat)", collect)
    .option(
      "--secret <name[=variable]>",
      "secret whose placeholder each RUN gets; id=NAME: only those that mount it (repeat)",
      collect,
    )
    .option("--no-secrets", "has no effect: steps get only the secrets of --secret")
    .option("--build-arg <name=value>", "value of an ARG; NAME alone takes this shell's", collect)
    .addOption(
      new Option(
        "--network <mode>",
        "none: steps reach nothing; host is the same as default",
      ).choices(["default", "host", "none"]),
    )
    .option(
      "--add-host <name:address>",
      "line of the steps' /etc/hosts; host-gateway is the node (repeat)",
      collect,
    )
    .option("--ulimit <name=soft[:hard]>", "limit of the steps' commands (repeat)", collectUlimit)
    .option("--open", "give the template none of the network rules of the template in FROM")
    .option("--target <stage>", "build this stage (default: the last one)")
    .option("--no-cache", "do every step again, even if its result is cached")
    .option("--label <key=value>", "label of the template (repeat for more)", pair)
    .option(
      "--cpu <millicores>",
      `processors of the build and of sandboxes, ${CPU_UNIT}`,
      positive,
      DEFAULT_GUEST_SIZE.cpuMillis,
    )
    .option(
      "--memory <size>",
      "memory of both, such as 2g; a bare number is MiB",
      mebibytes,
      DEFAULT_GUEST_SIZE.memoryMib,
    )
    .option(
      "--writable-layer-size <size>",
      "free space in the filesystem; a bare number is GiB (default: 10Gi)",
    )
    .option(
      "--expose <port>",
      "port that sandboxes serve, besides those of EXPOSE (repeat for more)",
      (text, all?: number[]) => [...(all ?? []), port(text)],
    )
    .option(
      "--probe <port>",
      "HTTP readiness probe on this port (default: HEALTHCHECK, or the first --expose)",
      port,
    )
    .option("--no-probe", "take the snapshot without waiting for a response")
    .option("--idle", "let sandboxes idle instead of running the image's command")
    .option("--start <command>", "let them idle, with this shell command beside")
    .option("--ready <command>", "take the snapshot when this shell command succeeds")
    .option("--node <id>", "node that gets a replica (repeat for more; default: all)", collect)
    .option("--registry-username <name>", "user at the registry of the first image")
    .option("--registry-password-stdin", "read the registry password from standard input")
    .option("--registry-password-file <file>", "read the registry password from a file")
    .option("--check", "check everything, and print the request instead of sending it")
    .option("--detach", "print the job and return at once")
    .option("-q, --quiet", "print only the template's id")
    .addOption(
      new Option("--progress <mode>", "plain keeps the output of steps on a terminal").choices([
        "auto",
        "plain",
      ]),
    )
    .action(async (dir: string, flags: BuildFlags, command: Command) => {
      warnAboutSmallCpu(context.io, flags.cpu);
      const { runBuild } = await import("./build-run.ts");
      await runBuild(context, command, dir, flags);
    });
}
