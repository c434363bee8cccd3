/** Routes of `docker cp`. */
import { posix } from "node:path";
import { Readable } from "node:stream";
import { type ArchiveChange, findUser, isAppError } from "../../../domain/index.ts";
import { changeArchive, renameTop } from "../../../formats/archives.ts";
import { joinChunks } from "../../../formats/join-chunks.ts";
import { fetchFileInfo, followLinks, meansContent } from "../../sandboxes/file-paths.ts";
import type { Container } from "../containers/containers.ts";
import type { Engine, EngineRoutes } from "../engine.ts";
import { DockerError, ignoreErrors, replaceError } from "../protocol/errors.ts";
import { Exchange } from "../protocol/exchange.ts";

/** Bits of Go's FileMode. */
const MODE = { folder: 2 ** 31, link: 2 ** 27 };

/** docker's client sends each header and each small file as a chunk of its own. */
const CHUNK_BYTES = 65_536;
const MAX_ACCOUNT_CHARACTERS = 4 * 1_048_576;

function findContainer({ containers }: Engine, call: Exchange, name: string): Promise<Container> {
  if (call.text("path") === "") throw new DockerError(400, "bad parameter: path cannot be empty");
  return containers.get(name);
}

async function findFile(
  { client, signatures }: Engine,
  call: Exchange,
  container: Container,
  name: string,
) {
  const path = posix.resolve("/", call.text("path"));
  const isInside = (inner: string, outer: string) => `${inner}/`.startsWith(posix.join(outer, "/"));
  const needsBind = container.binds.some(
    (bind) =>
      isInside(path, bind.path) || (call.request.method === "GET" && isInside(bind.path, path)),
  );
  if (needsBind && container.sandbox.status === "STOPPED") signatures.assertServable(container);
  const missing = replaceError(
    "file_not_found",
    404,
    `Could not find the file ${call.text("path")} in container ${name}`,
  );
  const { id } = container.params;
  const typed = call.text("path");
  const own = await fetchFileInfo(client, { id, path }).catch(missing);
  const linkTarget = own.target === undefined ? "" : await followLinks(client, { id, path });
  // A final slash or dot asks for a folder, and leads through a link.
  const wantsFolder = /\/\.?$/.test(typed);
  const isFollowed = wantsFolder && linkTarget !== "";
  const file = isFollowed
    ? await fetchFileInfo(client, { id, path: linkTarget }).catch(missing)
    : own;
  if (wantsFolder && file.type !== "folder") throw new DockerError(400, "not a directory");
  const type = file.target !== undefined ? MODE.link : file.type === "folder" ? MODE.folder : 0;
  const described = {
    name: own.name,
    size: file.size_bytes,
    mode: type + (file.mode & 0o777),
    mtime: file.modified_at,
    linkTarget: isFollowed ? "" : linkTarget,
  };
  return {
    path: isFollowed ? linkTarget : path,
    /** With which the names in its archive must begin, if that is not the last part of the path. */
    top: meansContent(typed) ? "." : isFollowed ? own.name : undefined,
    headers: {
      "X-Docker-Container-Path-Stat": Buffer.from(JSON.stringify(described)).toString("base64"),
    },
  };
}

/** The folder that receives an archive keeps its owner and mode. */
const withoutTarget: ArchiveChange = (entry) =>
  entry.kind === "directory" && posix.resolve("/", entry.name) === "/" ? undefined : entry;

/** Blank if the file is missing. The container decides what the path is, so the length is limited. */
async function readAccounts(
  { client }: Engine,
  { signal }: Exchange,
  { params }: Container,
  path: string,
) {
  const response = await client
    .stream("GET /v1/sandboxes/{id}/files", { params, query: { path }, signal })
    .catch(ignoreErrors("file_not_found"));
  if (response === undefined) return "";
  let text = "";
  for await (const part of response.setEncoding("utf8")) {
    text += part as string;
    if (text.length > MAX_ACCOUNT_CHARACTERS)
      throw new DockerError(400, `${path} of the container is too large`);
  }
  return text;
}

/** With `copyUIDGID`, dockerd gives all files to the container's user, if the container has a user. */
async function findOwner(engine: Engine, call: Exchange, container: Container) {
  if (!call.flag("copyUIDGID") || !container.config.User) return undefined;
  const read = (path: string) => readAccounts(engine, call, container, path);
  const [passwd, group] = await Promise.all([read("/etc/passwd"), read("/etc/group")]);
  const { uid, gid } = findUser(container.config.User, passwd, group);
  return { uid, gid };
}

async function unpack(
  engine: Engine,
  call: Exchange,
  container: Container,
  name: string,
): Promise<void> {
  const { path } = await findFile(engine, call, container, name);
  const owner = await findOwner(engine, call, container);
  const change: ArchiveChange = (entry, index) =>
    withoutTarget(owner ? { ...entry, ...owner } : entry, index);
  // This decompresses the archive, and leaves only the numbers of its owners.
  const stream = Readable.from(changeArchive(joinChunks(call.request, CHUNK_BYTES), change));
  await engine.client
    .call("PUT /v1/sandboxes/{id}/files", {
      params: container.params,
      query: { path, archive: true, owners: true },
      stream,
      headers: { "content-type": "application/octet-stream" },
      silenceMs: 0,
    })
    .catch((error: unknown) => {
      throw isAppError(stream.errored) ? stream.errored : error;
    });
}

export const archiveRoutes: EngineRoutes = {
  async "HEAD /containers/*/archive"(engine, call, name) {
    const container = await findContainer(engine, call, name);
    call.begin("application/x-tar", (await findFile(engine, call, container, name)).headers);
  },
  async "GET /containers/*/archive"(engine, call, name) {
    const container = await findContainer(engine, call, name);
    const { path, top, headers } = await findFile(engine, call, container, name);
    const archive = await engine.client.stream("GET /v1/sandboxes/{id}/files", {
      params: container.params,
      query: { path, archive: true },
      signal: call.signal,
      silenceMs: 0,
    });
    engine.events.publishContainer("archive-path", container);
    call.begin("application/x-tar", headers);
    for await (const bytes of top === undefined ? archive : changeArchive(archive, renameTop(top)))
      await call.write(bytes as Uint8Array);
  },
  async "PUT /containers/*/archive"(engine, call, name) {
    const container = await findContainer(engine, call, name);
    await engine.containers.withGuest(container, () => unpack(engine, call, container, name));
    engine.events.publishContainer("extract-to-dir", container);
    call.send(200);
  },
};
