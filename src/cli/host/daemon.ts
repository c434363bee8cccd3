/**
 * The commands `daemon` and `config`. The service's code is loaded only when it runs, so that the
 * other commands start fast.
 */
import { resolve } from "node:path";
import type { Command } from "commander";
import { traceTarget } from "../../daemon/host/tracing/target.ts";
import type { ProcessPorts } from "../../daemon/start/serve.ts";
import type { CliIo } from "../../client/api/io.ts";
import { DEFAULT_FILE } from "./default-file.ts";
import type { DaemonFlags } from "./start-record.ts";
import { toLines } from "../../client/api/plain-text.ts";

const FLAGS: readonly [flags: string, description: string][] = [
  ["--node-id <name>", "this node's name (default: the host name)"],
  ["--listen <host:port>", "HTTP address (default 127.0.0.1:7330; port 0 takes a free one)"],
  ["--p2p-listen <multiaddr>", "address on which this node listens for other members"],
  [
    "--p2p-announce <multiaddrs>",
    "addresses under which others reach it, if different; comma-separated",
  ],
  ["--join <token>", "at the first start, join the cluster that made this token"],
  ["--cluster-secret-file <file>", "nodes with the same text in this file form one cluster"],
  ["--peers <list>", "HOST[:PORT],… of those nodes; a name may have many addresses"],
  ["--bootstrap-expect <count>", "peers that must respond to found a cluster (default: only join)"],
  [
    "--remove-absent-after <duration>",
    "remove a member that is down for this long, unless data is lost (default: never)",
  ],
  [
    "--accept-sandbox-loss [boolean]",
    "remove such a member even with sandboxes that are not durable",
  ],
  ["--session-term <seconds>", "time until another node replaces a lost leader (default 8)"],
  ["--upload-limit <MiB/s>", "limit for sending artifacts to other nodes (default: none)"],
  [
    "--swarm-port <port>",
    "port that serves artifacts to members: auto (p2p port + 10), off, or a port",
  ],
  ["--driver <driver>", "what runs sandboxes: auto, qemu, rootfs (runs none) or exec"],
  ["--exec-driver <path>", "executable of the exec driver"],
  ["--guest-dir <dir>", "folder of the guest kernel and initramfs"],
  ["--cgroups <mode>", "whether each VM gets a cgroup: auto (default), on or off"],
  ["--architectures <list>", "of guests, such as arm64,amd64; foreign ones are emulated"],
  ["--guest-cpu <model>", "CPU model of guests, as QEMU names it (default max)"],
  ["--guest-network <mode>", "internet, open, isolated or auto (internet in new data folders)"],
  ["--guest-network-allow <list>", "private destinations that guests may reach: ADDRESS[:PORT],…"],
  ["--guest-subnet <cidr>", "the /24 between each guest and this host (default 10.0.2.0/24)"],
  ["--accelerator <mode>", "auto (default), kvm, or emulation, which is not for untrusted code"],
  ["--allow-weak-isolation <list>", "for the guests of projects: no-landlock, emulation"],
  [
    "--kvm-trial-timeout <duration>",
    "time in which a trial guest must boot with KVM (default 10s)",
  ],
  ["--log-level <level>", "debug, info, warn or error"],
  ["--log-format <format>", "auto, json, pretty or journal"],
  ["--otlp-endpoint <url>", "send traces to this OpenTelemetry collector (OTLP over HTTP)"],
  ["--api-token-file <file>", "file with the bearer token that HTTP over TCP requires"],
  ["--allow-plain-http [boolean]", "listen beyond loopback without TLS"],
  ["--job-deadline <duration>", "longest time that a job may run (default 1h)"],
  [
    "--artifact-grace <duration>",
    "delete artifacts that nothing has referred to for this long (default 1h)",
  ],
  [
    "--on-demand-repair-after <duration>",
    "replace a holder that is down for this long (default 5m)",
  ],
  [
    "--durable-repair-after <duration>",
    "replace an owner or holder of checkpoints that is down for this long (default 5m)",
  ],
  ["--orphan-grace <duration>", "delete files without a record after this (default 1h)"],
  [
    "--retention-keep-last <count>",
    "templates to keep of each name or image, newest first (default: all)",
  ],
  ["--retention-unused-ttl <duration>", "delete templates unused for this long (default: never)"],
  ["--retention-grace <duration>", "time between announcing and deleting a template (default 24h)"],
  [
    "--resnapshot-interval <duration>",
    "pause between re-creating stale replicas (default: 1s; 0s: never)",
  ],
  [
    "--storage-thresholds <percents>",
    "disk use at which warn, reject, delete_only begin (default 70,85,95)",
  ],
  ["--concurrent-builds <count>", "builds that run at the same time"],
  ["--node-labels <labels>", "KEY=VALUE,… by which requests choose this node for sandboxes"],
  [
    "--memory-reserve <MiB>",
    "memory that new sandboxes leave free (default 256, within 1 % to 5 %)",
  ],
  [
    "--keep-guest-caches [boolean]",
    "guests keep unused files in their cache until memory runs out",
  ],
  [
    "--sandbox-pool-size <count>",
    "VM processes kept ready for images and each template in use, or auto",
  ],
];

const UNINSTALL = `
To uninstall, with every sandbox and template of this node:
  templatecenter daemon stop --pause
  templatecenter install-units --remove    # if it is a service; prints the remaining steps
  npm uninstall --global templatecenter    # or delete the clone
  rm -rf ~/.local/share/templatecenter ~/.local/state/templatecenter ~/.cache/templatecenter
  rm -rf /var/lib/templatecenter /etc/templatecenter    # of the service, or of root's daemon`;

/** Paths become absolute, because a restart may add flags from another working directory. */
function readFlags(daemon: Command): DaemonFlags {
  const values = daemon.optsWithGlobals<Record<string, unknown>>();
  const names = ["dataDir", ...daemon.options.map((option) => option.attributeName())];
  const booleans = daemon.options
    .filter(({ flags }) => flags.endsWith("[boolean]"))
    .map((option) => option.attributeName());
  const entries = names.flatMap((name) => {
    const value = values[name];
    if (value === true && booleans.includes(name)) return [[name, "true"] as const];
    if (typeof value !== "string") return [];
    const isPath = value !== "" && /^config$|(Dir|File)$/.test(name);
    return [[name, isPath ? resolve(value) : value] as const];
  });
  return Object.fromEntries(entries);
}

export function registerDaemon(program: Command, io: CliIo, ports: ProcessPorts): void {
  const daemon = program
    .command("daemon")
    .description("run the service, stop it, or show its status")
    .option("--detach", "run it in the background, with its log in the data folder")
    .option("--config <file>", `configuration file (default ${DEFAULT_FILE})`);
  for (const [flags, description] of FLAGS) daemon.option(flags, description);
  daemon.action(async ({ detach }: { detach?: boolean }) => {
    const { runDetached, runInForeground } = await import("./daemon-start.ts");
    const flags = readFlags(daemon);
    await (detach === true ? runDetached(io, flags) : runInForeground(io, flags, ports));
  });

  const findFolder = async () => (await import("./daemon-folder.ts")).findDaemonFolder(io, daemon);
  daemon
    .command("start")
    .description("start this host's daemon in the background; takes the options of `daemon`")
    .action(async () => {
      const { runDetached } = await import("./daemon-start.ts");
      await runDetached(io, readFlags(daemon), { yieldsToService: true });
    });
  daemon
    .command("restart")
    .description("restart it with the options of its last start, and any that you add")
    .action(async () => {
      const { restartDaemon } = await import("./daemon-start.ts");
      await restartDaemon(io, await findFolder(), readFlags(daemon));
    });
  daemon
    .command("status")
    .description("show whether this host's daemon runs; exit code 3 if it does not")
    .option("--json", "print JSON")
    .action(async (flags: { json?: boolean }) =>
      (await import("./daemon-status.ts")).showDaemon(io, await findFolder(), flags),
    );
  daemon
    .command("stop")
    .description("stop this host's daemon, and wait for its end; sandboxes keep running")
    .option("--pause", "pause the sandboxes until the next start; fails if a guest runs on")
    .action(async (flags: { pause?: boolean }) =>
      (await import("./daemon-stop.ts")).stopDaemon(io, await findFolder(), flags),
    );
  daemon.addHelpText("after", UNINSTALL);

  const config = program.command("config").description("the daemon's configuration");
  const check = config
    .command("check")
    .description("check flags, environment and file, and show where each value is set")
    .option("--config <file>", `configuration file (default ${DEFAULT_FILE})`)
    .action(async () => {
      const [{ readConfig }, { describeConfig }, { checkDriver, unusableFiles }] =
        await Promise.all([
          import("./read-config.ts"),
          import("../../daemon/host/config.ts"),
          import("../../daemon/start/check.ts"),
        ]);
      const loaded = await readConfig(check, io, DEFAULT_FILE);
      io.out(toLines(describeConfig(loaded)));
      await checkDriver(loaded.config);
      for (const note of await unusableFiles(loaded)) io.err(`warning: ${note}\n`);
      const { problem } = traceTarget(loaded.config.otlp_endpoint, io.env);
      if (problem !== undefined) io.err(`warning: tracing is off: ${problem}\n`);
      io.out("the configuration is valid\n");
    });
  config
    .command("example")
    .description("print an example configuration file with every key and its default")
    .action(async () =>
      io.out(toLines((await import("../../daemon/host/config.ts")).exampleConfig())),
    );
}
