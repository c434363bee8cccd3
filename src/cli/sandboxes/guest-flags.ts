/** Docker's options for the names, mounts and limits inside a sandbox. The daemon checks them. */
import { Command, InvalidArgumentError } from "commander";
import { parseSizeBytes } from "../../domain/core.ts";
import { type HostFolder, toGuestFolder } from "../../client/folders/host-folder.ts";
import { parseExtraHost } from "../../client/sandboxes/docker-values.ts";
import { collect } from "../kit/context.ts";
import { positive } from "../kit/create-options.ts";
import { collectUlimit } from "../kit/shared-flags.ts";

export interface GuestFlags {
  readonly hostname?: string;
  readonly domainname?: string;
  readonly addHost?: string[];
  readonly dns?: string[];
  readonly tmpfs?: string[];
  readonly shmSize?: number;
  readonly logSize?: number;
  readonly logBlocking?: boolean;
  readonly ulimit?: object[];
  readonly pidsLimit?: number;
  readonly readOnly?: boolean;
  readonly container?: boolean;
  readonly containerMemory?: number;
  readonly containerCpus?: number;
  readonly init?: boolean;
}

function parseBytes(text: string): number {
  const bytes = Math.floor(parseSizeBytes(text, 1) ?? 0);
  if (bytes < 1) throw new InvalidArgumentError("must be a size such as 512m.");
  return bytes;
}

function parseCpuMillis(text: string): number {
  const millis = Math.round(Number(text) * 1_000);
  if (!(millis > 0)) throw new InvalidArgumentError("must be a number such as 0.5.");
  return millis;
}

export const addGuestFlags = (command: Command): Command =>
  command
    .option("--hostname <name>", "host name (default: the sandbox's id)")
    .option("--domainname <name>", "domain of the host name")
    .option(
      "--add-host <name:address>",
      "line of /etc/hosts; host-gateway is the node (repeat)",
      collect,
    )
    .option("--dns <address>", "name server (repeat)", collect)
    .option("--tmpfs <folder[:options]>", "folder in the sandbox's memory (repeat)", collect)
    .option(
      "--shm-size <size>",
      "size of /dev/shm; a bare number is bytes (default: half of the memory)",
      parseBytes,
    )
    .option(
      "--log-size <size>",
      "size of the log; a bare number is bytes (default: 64m)",
      parseBytes,
    )
    .option("--log-blocking", "while the daemon is down, let output wait instead of dropping it")
    .option("--ulimit <name=soft[:hard]>", "limit of commands (repeat)", collectUlimit)
    .option("--pids-limit <number>", "most processes and threads of all commands", positive)
    .option("--read-only", "mount the root file system read-only")
    .option("--container", "run the command as docker does: as process 1, in a cgroup")
    .option(
      "--container-memory <size>",
      "that cgroup's memory.max; implies --container; a bare number is bytes",
      parseBytes,
    )
    .option(
      "--container-cpus <number>",
      "that cgroup's cpu.max; implies --container",
      parseCpuMillis,
    )
    .option("--init", "with --container, run the command below an init; without, it is anyway")
    .option("--cap-add <capability>", "changes nothing: root has all capabilities in its VM")
    .option("--privileged", "changes nothing, as --cap-add");

/** Undefined without any of the flags. */
export function toGuestField(
  flags: GuestFlags,
  folders: readonly HostFolder[],
): object | undefined {
  const { init, containerMemory: memory_bytes, containerCpus: cpu_millis } = flags;
  const isContainer = (flags.container ?? memory_bytes ?? cpu_millis) !== undefined;
  const guest = {
    container: isContainer ? { init, memory_bytes, cpu_millis } : undefined,
    hostname: flags.hostname,
    domain_name: flags.domainname,
    hosts: flags.addHost?.map(parseExtraHost),
    dns: flags.dns,
    tmpfs: flags.tmpfs?.map((text) => {
      const [path, ...options] = text.split(":");
      return { path, options: options.join(":") || undefined };
    }),
    shm_bytes: flags.shmSize,
    log_bytes: flags.logSize,
    log_blocking: flags.logBlocking,
    ulimits: flags.ulimit,
    pids_limit: flags.pidsLimit,
    read_only: flags.readOnly,
    folders: folders.length > 0 ? folders.map(toGuestFolder) : undefined,
  };
  return Object.values(guest).some((value) => value !== undefined) ? guest : undefined;
}
