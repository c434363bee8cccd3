/** Reboots and updates the host of one test daemon, which sees the changes in its own mounts. */
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { HostCpu } from "../../src/runtime/qemu/host/host-cpu.ts";
import type { TestDaemon } from "./daemon.ts";

export const QEMU = "/usr/bin/qemu-system-x86_64";
export const BOOT_ID = "/proc/sys/kernel/random/boot_id";

/** @param root of another distribution */
export const readQemuVersion = (root = "/"): string =>
  /version (\S+)/.exec(
    execFileSync("chroot", [root, QEMU, "--version"], { encoding: "utf8" }),
  )![1]!;

/** Changes what the node knows about its host, which also saves it from another trial boot. */
export async function editTrial(
  { dataDir }: TestDaemon,
  edit: (trial: { key: string; cpu?: HostCpu }) => void,
): Promise<void> {
  const path = join(dataDir, "qemu-trial.json");
  const trial = JSON.parse(await readFile(path, "utf8")) as { key: string };
  edit(trial);
  await writeFile(path, JSON.stringify(trial));
}

/** The node queries that QEMU for its processors, but keeps the accelerator. */
export const expectQemu = (daemon: TestDaemon, version: string): Promise<void> =>
  editTrial(daemon, (trial) => {
    trial.key = trial.key.replace(/ \S+/, ` ${version}`);
    delete trial.cpu;
  });

/** Ends the daemon as systemd does at a shutdown, and then every process that is left. */
export async function shutDown(daemon: TestDaemon): Promise<void> {
  daemon.signal("SIGUSR2");
  const code = await daemon.exited;
  await daemon.killAll();
  if (code !== 0) throw new Error(`the daemon ended with ${code}: ${daemon.output.slice(-3_000)}`);
}

/** Starts the daemon under a new boot id. @param dir for files that outlast the daemon */
export async function bootHost(daemon: TestDaemon, dir: string, probe?: string): Promise<void> {
  const id = randomUUID();
  await writeFile(join(dir, id), `${id}\n`);
  daemon.mounts[BOOT_ID] = join(dir, id);
  await editTrial(daemon, (trial) => void (trial.key = trial.key.replace(/^\S+/, id)));
  await daemon.start({ probe });
}

/** Starts the daemon so that it demands KVM, and cannot open it. @param dir as for `bootHost` */
export async function startWithoutKvm(daemon: TestDaemon, dir: string): Promise<void> {
  const device = join(dir, randomUUID());
  // No driver has this number.
  execFileSync("mknod", [device, "c", "0", "0"]);
  if (existsSync("/dev/kvm")) daemon.mounts["/dev/kvm"] = device;
  await daemon.start({
    flags: ["--accelerator", "kvm", "--log-level", "debug"],
    probe: "/healthz",
  });
  delete daemon.mounts["/dev/kvm"];
}

/** Writes a copy of this host's QEMU in which texts are replaced by others of equal length. */
export async function patchQemu(
  dir: string,
  replacements: Record<string, string>,
): Promise<string> {
  let bytes = await readFile(QEMU, "latin1");
  for (const [text, other] of Object.entries(replacements)) bytes = bytes.replaceAll(text, other);
  const path = join(dir, `qemu-${randomUUID()}`);
  await writeFile(path, bytes, { encoding: "latin1", mode: 0o755 });
  return path;
}
