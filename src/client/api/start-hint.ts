/** Says how to start a daemon, for the way in which this program was installed. */
import { existsSync } from "node:fs";
import { join, resolve } from "node:path";
import { shellWord } from "../../domain/core.ts";
import { SYSTEM_DATA_DIR, daemonDataDir } from "../../system/data-folder.ts";

export const REMOTE_HINT =
  "run the daemon on a Linux host, and give its address with --server or TEMPLATECENTER_SERVER";

const UNIT_FOLDERS = ["/etc", "/usr/local/lib", "/usr/lib"];

const hasUnit = (): boolean =>
  UNIT_FOLDERS.some((dir) => existsSync(join(dir, "systemd/system/templatecenter.service")));

/** Undefined unless the folder belongs to an installed service. */
export function findServiceCommand(dataDir: string, verb: string): string | undefined {
  if (dataDir !== SYSTEM_DATA_DIR || !hasUnit()) return undefined;
  return `${process.getuid?.() === 0 ? "" : "sudo "}systemctl ${verb} templatecenter`;
}

export function startCommand(dataDir: string): string {
  const service = findServiceCommand(dataDir, "start");
  if (service !== undefined) return service;
  const isSystem = dataDir === SYSTEM_DATA_DIR;
  const isDefault = isSystem || dataDir === daemonDataDir(process.env);
  const options = `${isDefault ? "" : `--data-dir ${shellWord(resolve(dataDir))} `}--detach`;
  // In a clone, `npm start` also installs QEMU and the guest's kernel.
  const clone = resolve(process.argv[1] ?? "", "../../..");
  if (!existsSync(join(clone, "scripts/start.mjs"))) return `templatecenter daemon ${options}`;
  return `npm start${clone === process.cwd() ? "" : ` --prefix ${shellWord(clone)}`} -- ${options}`;
}
