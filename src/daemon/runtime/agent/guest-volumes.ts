/** Mounts volumes in a guest. Their drives are in its machine from the start, without a driver. */
import { AppError, type DriverVolume, type GuestSpec } from "../../../domain/index.ts";
import { readEntries } from "./entries.ts";
import { fileError } from "./errors.ts";
import { workOn, writeBytes } from "./file-work.ts";
import { makeFolder, readText, startCommand, resolveUser } from "./guest-commands.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { readGuestProgram } from "./guest-programs.ts";

const DRIVER = "/sys/bus/virtio/drivers/virtio_blk";
const DEVICES = "/sys/bus/virtio/devices";

/** Every guest has this folder, in its memory. */
const GROW_PATH = "/dev/.grow-volume";
const FILL_PATH = "/dev/.fill-volume";

async function writeText(connection: AgentConnection, path: string, text: string): Promise<void> {
  const error = await writeBytes(connection, path, Buffer.from(text));
  if (error !== 0) throw new Error(`${path} refuses ${text}: error ${error}`);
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

/** Gives an empty volume the files, owner and mode of the folder that it is about to cover. */
async function fillIfEmpty(connection: AgentConnection, device: string, folder: string) {
  const mustRun = async (...argv: string[]): Promise<void> => {
    const output = await runTool(connection, ...argv);
    if (output !== "") throw new Error(output);
  };
  await makeFolder(connection, FILL_PATH);
  await mustRun("mount", "-t", "ext4", device, FILL_PATH);
  if ((await listNames(connection, FILL_PATH)).every(({ name }) => name === "lost+found")) {
    // Databases refuse a folder that is not empty. This fails if fsck has put files there.
    await runTool(connection, "rmdir", `${FILL_PATH}/lost+found`);
    await mustRun("cp", "-a", `${folder}/.`, FILL_PATH);
  }
  await mustRun("umount", FILL_PATH);
  await mustRun("rmdir", FILL_PATH);
}

/**
 * Mounts each volume, the outer folders first.
 * @param drives the devices' names, in the order of the volumes
 * @param guest.user may write to a volume's folder, unless the image's folder fills the volume
 * @throws AppError restore_failed
 */
export async function mountVolumes(
  connection: AgentConnection,
  volumes: readonly DriverVolume[],
  drives: readonly string[],
  { user = "", options: { fill_volumes = false } = {} }: Pick<GuestSpec, "user" | "options">,
): Promise<void> {
  const owner = await resolveUser(connection, user);
  const all = volumes.map((volume, slot) => ({ ...volume, drive: drives[slot] ?? "" }));
  for (const one of all.sort((a, b) => (a.mountPath < b.mountPath ? -1 : 1))) {
    const { name, mountPath, readOnly, drive } = one;
    try {
      await writeText(connection, `${DRIVER}/bind`, drive);
      const [disk] = await listNames(connection, `${DEVICES}/${drive}/block`);
      if (disk === undefined) throw new Error(`the guest has no disk behind ${drive}`);
      await makeFolder(connection, mountPath, owner);
      if (fill_volumes && !readOnly) await fillIfEmpty(connection, `/dev/${disk.name}`, mountPath);
      // A read-only drive's journal was played back before, if that was necessary.
      const options = readOnly ? "ro,noload" : "rw,noatime,discard";
      const argv = ["-t", "ext4", "-o", options, `/dev/${disk.name}`, mountPath];
      const output = await runTool(connection, "mount", ...argv);
      if (output !== "") throw new Error(output);
      const { uid, gid } = owner;
      if (!readOnly && !fill_volumes && uid !== 0)
        await workOn(connection, "o", mountPath, { uid, gid });
    } catch (cause) {
      const what = `volume ${name} could not be mounted at ${mountPath}`;
      throw new AppError("restore_failed", what, { cause });
    }
  }
}

/** Grows the file system of a mounted volume to that many blocks. @throws Error */
export async function growFileSystem(
  connection: AgentConnection,
  { mountPath }: DriverVolume,
  blocks: number,
): Promise<void> {
  const error = await writeBytes(
    connection,
    GROW_PATH,
    await readGuestProgram(connection, "grow-volume"),
    {
      mode: 0o700,
    },
  );
  if (error !== 0) throw fileError(GROW_PATH, error);
  const running = run(connection, [GROW_PATH, mountPath, String(blocks)], false);
  const output = await running.finally(() => workOn(connection, "r", GROW_PATH));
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
  for (const { mountPath, readOnly } of volumes) {
    if (readOnly) continue;
    const output = await runTool(connection, "fsfreeze", "--freeze", mountPath);
    // Busybox may lack this part. Then the next mount plays the journal back.
    if (output !== "") await workOn(connection, "s", "/");
  }
}
