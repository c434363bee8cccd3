/**
 * Writes files and archives into a guest, and reads archives from it. Every API's upload ends here,
 * and native/guest/replacement.h has the rule by which a file is replaced.
 */
import { constants } from "node:os";
import { posix } from "node:path";
import { AppError, type GuestUser, describeFileName, isAppError } from "../../domain/index.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { type CopyRun, runCopyProgram } from "./copy-program.ts";
import { describeErrno, fileError } from "./errors.ts";
import { OPEN } from "./file-work.ts";
import { REQUEST } from "./frames.ts";
import { makeFolder, resolveUser } from "./guest-commands.ts";
import { GuestError } from "./guest-stream.ts";
import { throughLinks } from "./protected-links.ts";
import { encodeArchive, encodeContent } from "./upload-records.ts";
import { agentCan } from "../old-guests/index.ts";

type Bytes = AsyncIterable<Uint8Array>;
type Send = (content: Bytes) => Promise<void>;

const { ENODATA, EXDEV } = constants.errno;
const KEEP_MODE = -1;

interface Write {
  readonly path: string;
  readonly mode: number;
  readonly owner: GuestUser;
}

/** Undefined if the agent leaves the file to the program, because the work could block the agent. */
async function beginInAgent(
  connection: AgentConnection,
  resolved: string,
  { path, mode, owner: { uid, gid } }: Write,
): Promise<Send | undefined> {
  if (!agentCan(connection, "replaceFiles")) return undefined;
  const stream = connection.open(REQUEST.open, OPEN.whole, mode, uid, gid, 0n, resolved);
  try {
    await stream.started;
  } catch (error) {
    if (!(error instanceof GuestError)) throw error;
    if (error.errno === EXDEV) return undefined;
    throw fileError(path, error.errno);
  }
  return async (content) => {
    const { error } = (await stream.feed(content, stream.collect())).end;
    if (error !== 0) throw fileError(path, error);
  };
}

/** The program has no output but its failure. */
async function feedProgram({ stream, output }: CopyRun, input: Bytes): Promise<void> {
  await stream.feed(input, output.next());
}

async function beginInProgram(
  connection: AgentConnection,
  resolved: string,
  { path, mode, owner: { uid, gid } }: Write,
): Promise<Send> {
  const args = ["write", resolved, mode, uid, gid].map(String);
  const run = await runCopyProgram(connection, args, (errno) => fileError(path, errno));
  return (content) => feedProgram(run, encodeContent(content));
}

/** See `GuestAccess.write`. */
export async function writeGuestFile(
  connection: AgentConnection,
  path: string,
  content: Bytes,
  { user, mode = KEEP_MODE }: { user: string; mode?: number | undefined },
): Promise<void> {
  const write = { path, mode, owner: await resolveUser(connection, user) };
  const begin = () =>
    throughLinks(
      connection,
      path,
      async (resolved) =>
        (await beginInAgent(connection, resolved, write)) ??
        beginInProgram(connection, resolved, write),
    );
  const send = await begin().catch(async (error: unknown) => {
    if (!isAppError(error, "file_not_found")) throw error;
    await makeFolder(connection, posix.dirname(path), write.owner);
    return begin();
  });
  await send(content);
}

/** See `GuestAccess.unpack`. */
export async function unpackInGuest(
  connection: AgentConnection,
  folder: string,
  archive: Bytes,
  { create = false, keepOwners = false, user = "", root = "" } = {},
): Promise<void> {
  const owner = await resolveUser(connection, keepOwners || user === "" ? "0:0" : user);
  // With a final slash, the agent would report a new folder as existing.
  const isFolderNew =
    create && (await makeFolder(connection, root + folder.replace(/(?<=.)(\/\.?)+$/, ""), owner));
  const args = ["unpack", folder, Number(!keepOwners), owner.uid, owner.gid].map(String);
  if (root !== "") args.push(root);
  const run = await runCopyProgram(connection, args, (errno, entry) => {
    if (entry === "") return fileError(folder, errno);
    const why =
      errno === EXDEV
        ? "a link of the archive leads out of the folder, or to another file system"
        : describeErrno(errno);
    const text = `the archive was not unpacked in ${folder}: ${entry}: ${why}`;
    return new AppError("file_failed", describeFileName(text), { meta: { errno } });
  });
  await feedProgram(
    run,
    encodeArchive(archive, { owner: keepOwners ? undefined : owner, isFolderNew }),
  );
}

/** Yields a tar archive of the names, which are relative to the folder. */
export async function packInGuest(
  connection: AgentConnection,
  folder: string,
  names: readonly string[],
): Promise<AsyncGenerator<Uint8Array, void>> {
  // The kernel protects a user's link in /tmp only where it is the last part of a path.
  const args = ["pack", `${folder}/.`, ...names];
  const { stream, output } = await runCopyProgram(connection, args, (errno, entry) => {
    const path = posix.join(folder, entry);
    if (errno !== ENODATA) return fileError(path, errno);
    return new AppError("file_failed", `${describeFileName(path)} has shrunk while it was read`);
  });
  const end = output.return.bind(output);
  // The reader may leave before the end, and a process that is only dropped would continue.
  output.return = (value) => {
    stream.control(REQUEST.signal, constants.signals.SIGKILL, 0);
    stream.drop();
    return end(value);
  };
  return output;
}
