/** Mounts volumes in a guest. Their drives are in its machine from the start, without a driver. */
import { constants } from "node:os";
import {
  AppError,
  type DriverVolume,
  errorText,
  type GuestSpec,
  explainFailure,
} from "../../domain/index.ts";
import { readEntries } from "./entries.ts";
import { describeErrno, fileError } from "./errors.ts";
import { workOn, writeBytes } from "./file-work.ts";
import { readText, startCommand, resolveUser } from "./guest-commands.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { REQUEST } from "./frames.ts";
import { readGuestProgram } from "./guest-programs.ts";
import { type MountStep, planMounts, toDeviceLink } from "./mount-plan.ts";
import { agentCan } from "../old-guests/index.ts";

const DRIVER = "/sys/bus/virtio/drivers/virtio_blk";
const SESSION_ACTION = { restore: 1, stop: 2 };

/** Passes the locks and the latest changes of served sandboxes from a disk's guest to its next guest. */
async function handOverSessions(
  connection: AgentConnection,
  action: keyof typeof SESSION_ACTION,
  path = "",
): Promise<void> {
  if (!agentCan(connection, "handOverSessions")) return;
  await connection
    .open(REQUEST.export, path, 0, toDeviceLink(path), SESSION_ACTION[action])
    .collect();
}

async function writeText(connection: AgentConnection, path: string, text: string): Promise<void> {
  const error = await writeBytes(connection, path, Buffer.from(text));
  if (error !== 0) throw new Error(`${path} refuses ${text}: ${describeErrno(error)}`);
}

const listNames = async (connection: AgentConnection, folder: string) => {
  const { bytes } = await workOn(connection, "l", folder, { number: 1 });
  return readEntries(bytes, folder);
};

/**
 * Takes the drives with these serial numbers from the guest's driver, so that its programs do not
 * see them until there is a volume. The driver then looks at size and access again.
 * @returns for each drive the device's name, blank if the guest has none
 */
export async function parkDrives(
  connection: AgentConnection,
  serials: readonly string[],
): Promise<readonly string[]> {
  const found = new Map<string, string>();
  for (const { name, target = "" } of await listNames(connection, "/sys/block")) {
    const device = /\/(virtio\d+)\/block\//.exec(target)?.[1];
    if (device === undefined) continue;
    const serial = (await readText(connection, `/sys/block/${name}/serial`)).trim();
    if (!serials.includes(serial)) continue;
    await writeText(connection, `${DRIVER}/unbind`, device);
    found.set(serial, device);
  }
  return serials.map((serial) => found.get(serial) ?? "");
}

/** Runs a part of busybox, which needs nothing of the image. */
export const runTool = (connection: AgentConnection, ...argv: string[]) =>
  run(connection, argv, true);

/** @returns what the program complained about; blank after a success */
async function run(connection: AgentConnection, argv: string[], tool: boolean): Promise<string> {
  const command = { argv, env: [], user: "", workingDir: "/" };
  const { stream } = await startCommand(connection, command, { tool });
  const { bytes, end } = await stream.collect();
  if (end.code === 0 && end.signal === 0) return "";
  return bytes.toString().trim() || `${argv[0] ?? ""} failed with code ${end.code}`;
}

/** @returns the program's path in /dev, which every guest has in its memory */
async function copyProgram(connection: AgentConnection, name: "grow-volume" | "mount-volumes") {
  const path = `/dev/.${name}`;
  const program = await readGuestProgram(connection, name);
  const error = await writeBytes(connection, path, program, { mode: 0o700 });
  if (error !== 0) throw fileError(path, error);
  return path;
}

/** A mount would hide files that a saved guest's programs use. Nothing was mounted. */
export class PathInUse extends AppError {
  /** @param use such as "sh uses /data/rows" */
  constructor(path: string, use: string) {
    const what = `a mount at ${path} would hide files from the saved guest's running programs (${use})`;
    const hint =
      "start the sandbox with --boot, which keeps the files and starts the programs after the mounts, or mount at another path";
    super("invalid_request", what, { meta: { hint } });
  }
}

/** @throws PathInUse, AppError restore_failed */
export async function runMountSteps(
  connection: AgentConnection,
  steps: readonly MountStep[],
  { uid, gid } = { uid: 0, gid: 0 },
): Promise<void> {
  const words = [
    uid,
    gid,
    ...steps.flatMap(({ action, slot, argument }) => [action, slot, argument]),
  ];
  const output = await copyProgram(connection, "mount-volumes")
    .then((program) => run(connection, [program, ...words.map(String)], false))
    .catch((cause: unknown) => {
      throw explainFailure("restore_failed", "the volumes could not be mounted", cause);
    });
  if (output === "") return;
  const [, use = "a program has used the path", index, errno] =
    /^(?:(.*)\n)?(\d+) (\d+)$/s.exec(output) ?? [];
  const step = steps[Number(index)];
  if (step === undefined)
    throw new AppError("restore_failed", `the volumes could not be mounted: ${output}`);
  if (["unvisited", "unchanged", "unused"].includes(step.action))
    throw new PathInUse(step.path, use);
  throw new AppError("restore_failed", describeFailure(step, Number(errno)));
}

function describeFailure({ action, subject, path }: MountStep, errno: number): string {
  if (errno === constants.errno.ENOSPC && (action === "fill" || action === "open"))
    return `${subject} is too small for the files at ${path}: enlarge it with \`templatecenter volume resize\``;
  const what = action === "fill" ? "filled from" : "mounted at";
  return `${subject} could not be ${what} ${path}: ${describeErrno(errno)}`;
}

/**
 * Mounts each volume at its paths. The guest must have its tmpfs folders already.
 * @param drives the devices' names, in the order of the volumes
 * @param guest.user owns a volume without `mounts`, unless the image's folder fills the volume
 * @param checks from `planChecks`, which then need no process of their own
 * @throws as `runMountSteps`
 */
export async function mountVolumes(
  connection: AgentConnection,
  volumes: readonly DriverVolume[],
  drives: readonly string[],
  { user = "", options = {} }: Pick<GuestSpec, "user" | "options">,
  checks: readonly MountStep[] = [],
): Promise<void> {
  const { uid, gid } = volumes.some(({ mounts }) => mounts !== undefined)
    ? { uid: 0, gid: 0 }
    : await resolveUser(connection, user);
  const steps = planMounts(volumes, drives, options, uid !== 0);
  await runMountSteps(connection, [...checks, ...steps], { uid, gid });
  await Promise.all(
    volumes.map(({ mountPath }) => handOverSessions(connection, "restore", mountPath)),
  );
}

/** Grows the file system of a mounted volume to that many blocks. @throws Error */
export async function growFileSystem(
  connection: AgentConnection,
  { mountPath }: DriverVolume,
  blocks: number,
): Promise<void> {
  const program = await copyProgram(connection, "grow-volume");
  const running = run(connection, [program, mountPath, String(blocks)], false);
  const output = await running.finally(() => workOn(connection, "r", program));
  if (output !== "") throw new Error(`the file system at ${mountPath} does not grow: ${output}`);
}

/**
 * Writes everything to the volumes and closes their journals, whatever programs still have open.
 * The guest must end after this: its programs can't write there any more.
 */
export async function closeVolumes(
  connection: AgentConnection,
  volumes: readonly DriverVolume[],
): Promise<void> {
  await handOverSessions(connection, "stop");
  for (const { mountPath, readOnly } of volumes) {
    if (readOnly) continue;
    const problem = await runTool(connection, "fsfreeze", "--freeze", mountPath).catch(errorText);
    if (problem === "") continue;
    // Busybox may lack this part. Then the next mount plays the journal back.
    const { error } = await workOn(connection, "s", "/");
    // Linux refuses every fork with this error once the sandbox's command has ended. The agent
    // then writes everything by itself and powers off, and must not be ended before that.
    if (error === constants.errno.ENOMEM) return connection.closed;
    if (error !== 0) throw new Error(`the guest cannot sync its disks: ${describeErrno(error)}`);
  }
}
