/** What a build fetches from its client: folders, an archive, and logins. */
import { type FileHandle, chmod, link, lutimes, mkdir, open, symlink } from "node:fs/promises";
import { posix } from "node:path";
import { DockerError } from "../protocol/errors.ts";
import { loginSchema } from "../images/logins.ts";
import type { GrpcClient } from "./grpc.ts";
import type { Message } from "./protobuf.ts";

const AUTH = "/moby.filesync.v1.Auth";
export const PACKET = { stat: 0, request: 1, data: 2, finish: 3, error: 4 };
/** Bits of Go's file modes. */
export const MODE = {
  type: 0x8f28_0000,
  folder: 1 << 31,
  link: 1 << 27,
  setuid: 1 << 23,
  setgid: 1 << 22,
  sticky: 1 << 20,
};

/** Paths have one character for each byte. */
const readStat = (stat: Message) => ({
  path: stat.bytes(1).toString("latin1"),
  mode: stat.number(2),
  size: stat.number(5),
  changed: new Date(Math.round(stat.number(6) / 1e3) / 1e3),
  target: stat.bytes(7).toString("latin1"),
});
type Entry = ReturnType<typeof readStat>;

const toPermissions = (mode: number): number =>
  (mode & 0o777) |
  (mode & MODE.setuid && 0o4000) |
  (mode & MODE.setgid && 0o2000) |
  (mode & MODE.sticky && 0o1000);

/** Writes only into folders that it has made itself, so no name or link leads outside. */
class FolderWriter {
  readonly #dir: Buffer;
  readonly #made = new Map<string, Entry>();
  /** The files whose content is still to come, by their number in the list. */
  readonly awaited = new Map<
    number,
    { readonly path: string; readonly size: number; file?: FileHandle }
  >();

  constructor(dir: string) {
    this.#dir = Buffer.from(`${dir}/`);
  }

  #locate = (path: string): Buffer => Buffer.concat([this.#dir, Buffer.from(path, "latin1")]);

  #has(path: string, type: number): boolean {
    const entry = this.#made.get(path);
    return entry !== undefined && (entry.mode & MODE.type) === type;
  }

  /** Leaves out devices, pipes and sockets. */
  async add(id: number, entry: Entry): Promise<void> {
    const { path, mode, target } = entry;
    const [parent, type] = [posix.dirname(path), mode & MODE.type];
    const isHardLink = type === 0 && target !== "";
    if (
      (parent !== "." && !this.#has(parent, MODE.folder)) ||
      (isHardLink && !this.#has(target, 0))
    )
      throw new DockerError(400, `${path} is outside the build's context`);
    const place = this.#locate(path);
    if (type === MODE.folder) await mkdir(place);
    else if (type === MODE.link) await symlink(Buffer.from(target, "latin1"), place);
    else if (type !== 0) return;
    else if (isHardLink) await link(this.#locate(target), place);
    else {
      await (await open(place, "wx")).close();
      this.awaited.set(id, { path, size: entry.size });
    }
    this.#made.set(path, entry);
  }

  /** No bytes mean the file's end. */
  async write(id: number, bytes: Buffer): Promise<void> {
    const awaited = this.awaited.get(id);
    if (awaited === undefined)
      throw new DockerError(400, "the client has sent an unrequested file");
    if (bytes.length > 0)
      return (awaited.file ??= await open(this.#locate(awaited.path), "a")).appendFile(bytes);
    this.awaited.delete(id);
    await awaited.file?.close();
    // The client sends a file that it cannot open as an empty one.
    if (awaited.file === undefined && awaited.size > 0)
      throw new DockerError(400, `cannot read ${awaited.path} in the build's context`);
  }

  /** Folders come after their content, which would change their times. */
  async setAttributes(): Promise<void> {
    for (const { path, mode, changed } of [...this.#made.values()].reverse()) {
      if (!(mode & MODE.link)) await chmod(this.#locate(path), toPermissions(mode));
      await lutimes(this.#locate(path), changed, changed);
    }
  }

  async close(): Promise<void> {
    for (const { file } of this.awaited.values()) await file?.close();
  }
}

/** Copies one of the client's named folders into `dir`, which it creates. */
export async function fetchFolder(
  session: GrpcClient,
  name: string,
  dir: string,
  selection: { followpaths?: string[]; "exclude-patterns"?: string[] },
): Promise<void> {
  const metadata = Object.entries({ "dir-name": [name], ...selection }).flatMap(
    ([key, values]): [string, string[]][] => [
      [key, values.map(encodeURIComponent)],
      [`${key}-encoded`, ["1"]],
    ],
  );
  await mkdir(dir);
  const { responses, send, end } = session.open(
    "/moby.filesync.v1.FileSync/DiffCopy",
    Object.fromEntries(metadata),
  );
  const writer = new FolderWriter(dir);
  let [count, isListed] = [0, false];
  try {
    for await (const packet of responses) {
      const [type, [stat], id, data] = [
        packet.number(1),
        packet.messages(2),
        packet.number(3),
        packet.bytes(4),
      ];
      if (type === PACKET.error)
        throw new DockerError(400, `cannot read the ${name}: ${data.toString()}`);
      if (type === PACKET.finish) continue;
      if (type === PACKET.data) await writer.write(id, data);
      else if (stat === undefined) isListed = true;
      else {
        await writer.add(count, readStat(stat));
        if (writer.awaited.has(count)) send({ 1: PACKET.request, 3: count });
        count++;
      }
      if (!isListed || writer.awaited.size > 0) continue;
      send({ 1: PACKET.finish });
      end();
    }
  } finally {
    await writer.close();
  }
  await writer.setAttributes();
}

/** Reads the archive that the client has got on its standard input. */
export async function* fetchUpload(
  session: GrpcClient,
  { host, pathname }: URL,
): AsyncGenerator<Buffer> {
  const { responses, end } = session.open("/moby.upload.v1.Upload/Pull", {
    urlhost: host,
    urlpath: pathname,
  });
  end();
  for await (const part of responses) yield part.bytes(1);
}

/** Returns the first two fields of the response. */
async function callOnce(session: GrpcClient, method: string, request: Record<number, string>) {
  const { responses, send, end } = session.open(method);
  send(request);
  end();
  let fields: string[] = [];
  for await (const response of responses) fields = [response.text(1), response.text(2)];
  return fields;
}

/** The protocol cannot list secrets, so this fetches the value and discards it. */
export async function offersSecret(session: GrpcClient, id: string): Promise<boolean> {
  try {
    await callOnce(session, "/moby.buildkit.secrets.v1.Secrets/GetSecret", { 1: id });
    return true;
  } catch (error) {
    if (error instanceof DockerError && error.status === 404) return false;
    throw error;
  }
}

export async function fetchLogin(session: GrpcClient, host: string): Promise<object> {
  const server = host === "docker.io" ? "registry-1.docker.io" : host;
  const [username, secret] = await callOnce(session, `${AUTH}/Credentials`, { 1: server });
  if (secret)
    return loginSchema.parse(username ? { username, password: secret } : { identitytoken: secret });
  // Only this method returns a saved registry token. Without such a token the call fails, because
  // it names no token server.
  const [registrytoken] = await callOnce(session, `${AUTH}/FetchToken`, { 2: server }).catch(
    () => [],
  );
  return loginSchema.parse({ registrytoken });
}
