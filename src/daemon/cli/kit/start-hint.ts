/** Says how to start a daemon, for the way in which this program was installed. */
import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { join, resolve } from "node:path";
import { shellWord } from "../../../domain/core.ts";

export const DEFAULT_DATA_DIR = "/var/lib/templatecenter";
const UNIT_FOLDERS = ["/etc", "/usr/local/lib", "/usr/lib"];

const hasUnit = (): boolean =>
  UNIT_FOLDERS.some((dir) => existsSync(join(dir, "systemd/system/templatecenter.service")));

/** The data folder of a daemon that a user other than root runs, where commands find it. */
export const userDataDir = (env: Readonly<Record<string, string | undefined>>): string =>
  join(env["XDG_DATA_HOME"] ?? join(env["HOME"] || homedir(), ".local", "share"), "templatecenter");

export function startCommand(dataDir: string): string {
  const isDefault = dataDir === DEFAULT_DATA_DIR;
  const isRoot = process.getuid?.() === 0;
  if (isDefault && hasUnit()) return `${isRoot ? "" : "sudo "}systemctl start templatecenter`;
  const dir = isDefault && !isRoot ? userDataDir(process.env) : resolve(dataDir);
  const options = `${isDefault && isRoot ? "" : `--data-dir ${shellWord(dir)} `}--detach`;
  // In a clone, `npm start` also installs QEMU and the guest's kernel.
  const clone = resolve(process.argv[1] ?? "", "../../..");
  if (!existsSync(join(clone, "scripts/start.mjs"))) return `templatecenter daemon ${options}`;
  return `npm start${clone === process.cwd() ? "" : ` --prefix ${shellWord(clone)}`} -- ${options}`;
}
