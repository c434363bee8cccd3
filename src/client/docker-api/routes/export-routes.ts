/** `docker export`, `diff` and `save`, which read a whole root file system through a guest. */
import { createHash } from "node:crypto";
import { createReadStream, createWriteStream } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join, posix } from "node:path";
import { pipeline } from "node:stream/promises";
import type { ArchiveEntry, SandboxInfo } from "../../../domain/index.ts";
import { changeArchive, listArchive, writeArchive } from "../../../formats/archives.ts";
import { computeDigest } from "../../../formats/oci/digest.ts";
import { isSameName } from "../../../formats/oci/reference.ts";
import { ARCHIVE_END } from "../../../formats/tar/tar-writer.ts";
import type { Client } from "../../api/client.ts";
import { runTar } from "../../../system/tar-program.ts";
import { toMounts } from "../containers/container-views.ts";
import type { Container } from "../containers/containers.ts";
import type { Engine, EngineRoutes } from "../engine.ts";
import { ignoreErrors } from "../protocol/errors.ts";
import { Exchange } from "../protocol/exchange.ts";
import { getIdentity, getImage, listTags, toDockerConfig } from "../images/images.ts";
import { withScratchFolder } from "../scratch-folder.ts";
import { takeLease } from "../../api/lease.ts";

const KERNEL_FOLDERS = ["dev", "proc", "sys", "lost+found"];
/** Each guest has files of its own at these paths. */
const IDENTITY_FILES = /^etc\/(hosts|hostname|resolv\.conf|machine-id)$/;
/** A container gets these files at its start. */
const ENGINE_FILES = ["/.dockerenv", "/etc/mtab"];
const CHANGE_KINDS = { modified: 0, added: 1, deleted: 2 };
const EMPTY_ENTRY = { linkName: "", uid: 0, gid: 0, mtimeSeconds: 0 };

interface MountPoint {
  readonly path: string;
  readonly isFile: boolean;
}

/** Yields an archive of the sandbox's files, without what is mounted. */
async function* readRoot(
  client: Client,
  id: string,
  signal: AbortSignal,
  mounts: readonly string[] = [],
  onMountPoint?: (point: MountPoint) => void,
) {
  const { items } = await client.call("GET /v1/sandboxes/{id}/files/list", {
    params: { id },
    query: { path: "/" },
    signal,
    silenceMs: 0,
  });
  const isOwn = (name: string, isFile: boolean): boolean => {
    const path = posix.resolve("/", name);
    if (IDENTITY_FILES.test(name) || mounts.some((mount) => path.startsWith(`${mount}/`)))
      return false;
    if (mounts.includes(path)) onMountPoint?.({ path, isFile });
    return !mounts.includes(path);
  };
  const keepOwn = (entry: ArchiveEntry) =>
    isOwn(Buffer.from(entry.name, "latin1").toString(), entry.kind !== "directory")
      ? entry
      : undefined;
  for (const { name, type } of items) {
    if (KERNEL_FOLDERS.includes(name) || !isOwn(name, type !== "folder")) continue;
    const archive = await client.stream("GET /v1/sandboxes/{id}/files", {
      params: { id },
      query: { path: `/${name}`, archive: true },
      signal,
      silenceMs: 0,
    });
    for await (const bytes of changeArchive(archive, keepOwn))
      if (bytes !== ARCHIVE_END) yield bytes;
  }
  yield ARCHIVE_END;
}

const listMountPaths = (container: Container): string[] =>
  [
    ...toMounts(container).map(({ Destination }) => Destination),
    ...Object.keys(container.config.HostConfig.Tmpfs ?? {}),
    ...(container.config.HostConfig.Mounts ?? []).map(({ Target }) => Target),
  ].map((path) => posix.resolve("/", path));

const readContainer = (
  { client }: Engine,
  container: Container,
  signal: AbortSignal,
  onMountPoint?: (point: MountPoint) => void,
) =>
  readRoot(client, container.sandbox.sandbox_id, signal, listMountPaths(container), onMountPoint);

/** Yields an archive of the image's files at the paths, with an empty entry where it has none. */
async function* readHidden(
  client: Client,
  id: string,
  signal: AbortSignal,
  points: readonly MountPoint[],
) {
  for (const { path, isFile } of points) {
    const archive = await client
      .stream("GET /v1/sandboxes/{id}/files", {
        params: { id },
        query: { path, archive: true },
        signal,
        silenceMs: 0,
      })
      .catch(ignoreErrors("file_not_found"));
    const name = Buffer.from(path.slice(1)).toString("latin1");
    const move = (inner: string) => posix.join(posix.dirname(name), inner);
    const entries = archive
      ? changeArchive(archive, (entry) => ({
          ...entry,
          name: move(entry.name),
          linkName: entry.kind === "hardlink" ? move(entry.linkName) : entry.linkName,
        }))
      : writeArchive([
          isFile
            ? { ...EMPTY_ENTRY, name, kind: "file", mode: 0o644 }
            : { ...EMPTY_ENTRY, name: `${name}/`, kind: "directory", mode: 0o755 },
        ]);
    for await (const bytes of entries) if (bytes !== ARCHIVE_END) yield bytes;
  }
  yield ARCHIVE_END;
}

/** A container cannot change the files that its mounts hide, so these come from its image. */
async function* exportContainer(engine: Engine, container: Container, signal: AbortSignal) {
  const points: MountPoint[] = [];
  for await (const bytes of readContainer(engine, container, signal, (point) => points.push(point)))
    if (bytes !== ARCHIVE_END || points.length === 0) yield bytes;
  if (points.length > 0)
    yield* readImage(engine, container.sandbox, signal, (id) =>
      readHidden(engine.client, id, signal, points),
    );
}

export async function* readImage(
  { client, size }: Engine,
  { template_id, architecture = "amd64" }: Pick<SandboxInfo, "template_id" | "architecture">,
  signal: AbortSignal,
  read = (id: string): AsyncIterable<Uint8Array> => readRoot(client, id, signal),
) {
  // Without the platform, a node of the other architecture would start the image's variant.
  const body = {
    template_id,
    platform: `linux/${architecture}`,
    purpose: "image",
    ...size,
  } as const;
  const { sandbox_id } = await client.call("POST /v1/sandboxes", { body, signal, silenceMs: 0 });
  const release = await takeLease(client, sandbox_id);
  try {
    yield* read(sandbox_id);
  } finally {
    await release();
  }
}

/** Maps each path to what a change would alter. A folder's time changes with the guest's mounts. */
const describeFiles = async (archive: AsyncIterable<Uint8Array>) =>
  new Map(
    (await listArchive(archive)).map(({ name, mtimeSeconds, ...entry }) => [
      `/${Buffer.from(name, "latin1").toString().replace(/\/$/, "")}`,
      JSON.stringify([entry, entry.kind === "directory" || mtimeSeconds]),
    ]),
  );

async function listChanges(engine: Engine, { signal }: Exchange, name: string) {
  const container = await engine.containers.get(name);
  const before = await describeFiles(readImage(engine, container.sandbox, signal));
  const now = await describeFiles(readContainer(engine, container, signal));
  for (const path of ENGINE_FILES) if (!before.has(path)) now.delete(path);
  const mounts = listMountPaths(container).map((path) => `${path}/`);
  const kinds = new Map<string, number>();
  for (const path of new Set([...before.keys(), ...now.keys()])) {
    if (before.get(path) === now.get(path) || mounts.some((mount) => `${path}/`.startsWith(mount)))
      continue;
    for (let at = path; at !== ""; at = at.slice(0, at.lastIndexOf("/")))
      kinds.set(at, CHANGE_KINDS[!now.has(at) ? "deleted" : before.has(at) ? "modified" : "added"]);
  }
  return [...kinds]
    .map(([Path, Kind]) => ({ Path, Kind }))
    .sort((a, b) => (a.Path < b.Path ? -1 : 1));
}

async function save(
  engine: Engine,
  call: Exchange,
  names: readonly string[],
  dir: string,
): Promise<void> {
  const manifest = [];
  for (const [index, name] of names.entries()) {
    const image = await getImage(engine.client, name);
    const { architecture, os } = image.config;
    const [layer, Config, hash] = [`${index}.tar`, `${index}.json`, createHash("sha256")];
    await pipeline(
      readImage(engine, { template_id: image.template_id, architecture }, call.signal),
      createWriteStream(join(dir, layer)),
    );
    await pipeline(createReadStream(join(dir, layer)), hash);
    const rootfs = { type: "layers", diff_ids: [`sha256:${hash.digest("hex")}`] };
    const config = Buffer.from(
      JSON.stringify({
        architecture,
        os,
        created: image.created_at,
        config: toDockerConfig(image.config),
        rootfs,
      }),
    );
    await writeFile(join(dir, Config), config);
    engine.events.publishImage("save", image);
    manifest.push({
      Config,
      Layers: [layer],
      // The layer is packed anew, so the configuration's digest is not the image's id.
      SavedFrom: { [computeDigest(config)]: getIdentity(image) },
      RepoTags: listTags(image).filter((tag) => isSameName(tag, name)),
    });
  }
  await writeFile(join(dir, "manifest.json"), JSON.stringify(manifest));
  call.begin("application/x-tar");
  const files = manifest.flatMap(({ Config, Layers }) => [Config, ...Layers]);
  await runTar(
    ["-c", "-f", "-", "-C", dir, "manifest.json", ...files],
    async ({ input, output }) => {
      input.end();
      for await (const bytes of output) await call.write(bytes as Buffer);
    },
  );
}

export const exportRoutes: EngineRoutes = {
  async "GET /containers/*/export"(engine, call, name) {
    const container = await engine.containers.get(name);
    for await (const bytes of exportContainer(engine, container, call.signal)) {
      if (!call.hasResponded) call.begin("application/x-tar");
      await call.write(bytes);
    }
    engine.events.publishContainer("export", container);
  },
  "GET /containers/*/changes": listChanges,
  "GET /images/get": (engine, call) =>
    withScratchFolder(engine, (dir) =>
      save(engine, call, call.url.searchParams.getAll("names"), dir),
    ),
  "GET /images/*/get": (engine, call, name) =>
    withScratchFolder(engine, (dir) => save(engine, call, [name], dir)),
};
