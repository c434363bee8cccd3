/** The commands that talk to a daemon. */
import type { Command } from "commander";
import { registerAudit } from "../access/audit.ts";
import { registerProject } from "../access/project.ts";
import { registerToken } from "../access/token.ts";
import { registerUsage } from "../access/usage.ts";
import { registerBackup } from "../cluster/backup.ts";
import { registerBucket } from "../cluster/bucket.ts";
import { registerCluster } from "../cluster/cluster.ts";
import { registerNode } from "../cluster/node.ts";
import { registerStorage } from "../cluster/storage.ts";
import { registerWebhook } from "../cluster/webhook.ts";
import {
  registerOldCommands,
  registerOldSnapshotCommands,
  registerOldTemplateCommands,
} from "../cubemastercli/own.ts";
import { registerDockerApi } from "../docker/docker-api.ts";
import { DOCKER_COMMANDS } from "../docker/aliases.ts";
import { registerDebug } from "../host/debug.ts";
import { registerDoctor } from "../host/doctor.ts";
import { registerCompletion } from "../kit/completion.ts";
import type { CliContext, CommandTable } from "../kit/context.ts";
import { registerMcp } from "../sandboxes/mcp.ts";
import { registerPortForward } from "../sandboxes/port-forward.ts";
import { registerSandbox } from "../sandboxes/sandbox.ts";
import { registerFork, registerPause, registerResume } from "../sandboxes/sandbox-lifecycle.ts";
import { registerNetworks } from "../sandboxes/network.ts";
import { registerSecrets } from "../sandboxes/secret.ts";
import { registerVolume } from "../sandboxes/volume.ts";
import { registerSnapshot } from "../snapshots/snapshot.ts";
import { registerArtifact } from "../templates/artifact.ts";
import { registerImport } from "../templates/bundle.ts";
import { registerCompat } from "../templates/compat.ts";
import { registerGc } from "../templates/gc.ts";
import { registerJob } from "../templates/job.ts";
import { registerResolve } from "../templates/resolve.ts";
import { registerRetention } from "../templates/retention.ts";
import { registerTag } from "../templates/tag.ts";
import { registerTemplate } from "../templates/template.ts";
import { registerUpload } from "../templates/upload.ts";

const COMMANDS: CommandTable = [
  [["tpl", "template"], registerTemplate],
  [["tag"], registerTag],
  [["job"], registerJob],
  [["artifact"], registerArtifact],
  [["upload"], registerUpload],
  [["sandbox"], registerSandbox],
  [["fork"], registerFork],
  [["pause"], registerPause],
  [["resume", "unpause"], registerResume],
  [["port-forward"], registerPortForward],
  [["docker-api"], registerDockerApi],
  [["mcp"], registerMcp],
  [["volume"], registerVolume],
  [["network"], registerNetworks],
  [["secret"], registerSecrets],
  [["snapshot", "snap"], registerSnapshot],
  [["import"], registerImport],
  [["backup", "restore"], registerBackup],
  [["bucket"], registerBucket],
  [["node"], registerNode],
  [["cluster"], registerCluster],
  [["token"], registerToken],
  [["project"], registerProject],
  [["usage"], registerUsage],
  [["webhook"], registerWebhook],
  [["audit"], registerAudit],
  [["storage"], registerStorage],
  [["gc", "why"], registerGc],
  [["retention"], registerRetention],
  [["compat"], registerCompat],
  [["doctor"], registerDoctor],
  [["debug"], registerDebug],
  [["resolve"], registerResolve],
  [["tpl", "template"], registerOldTemplateCommands],
  [["snapshot", "snap"], registerOldSnapshotCommands],
  [["rollback", "sandbox-rollback", "operation"], registerOldCommands],
  [["completion"], (program, { io }) => registerCompletion(program, io)],
];

/**
 * @param only adds just what the command of this name needs: defining all options of all commands
 * takes half of the time of an empty Node.js program
 */
export function registerCommands(program: Command, context: CliContext, only?: string): void {
  for (const [names, register] of [...DOCKER_COMMANDS, ...COMMANDS]) {
    if (only === undefined || names.includes(only)) register(program, context);
  }
}

/** Finds the command after the program's options. Undefined if all commands may be needed. */
export function findCommandName(program: Command, argv: readonly string[]): string | undefined {
  for (let at = 0; at < argv.length; at++) {
    const word = argv[at] ?? "";
    if (!word.startsWith("-")) return word;
    const [flag] = word.split("=");
    if (!program.options.some(({ long, required }) => required && long === flag)) return undefined;
    if (flag === word) at++;
  }
  return undefined;
}
