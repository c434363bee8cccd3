/** `docker export`, `diff` and `save`, which read a whole root file system through a guest. */
import { createHash } from "node:crypto";
import { createReadStream, createWriteStream } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import type { ArchiveEntry } from "../../domain/index.ts";
import { changeArchive, listArchive } from "../../formats/archives.ts";
import { isSameName } from "../../formats/oci/reference.ts";
import { ARCHIVE_END } from "../../formats/tar/tar-writer.ts";
import type { Client } from "../api/client.ts";
import { requestSandbox } from "../sandboxes/creation.ts";
import { runTar } from "../../system/tar-program.ts";
import { sandboxPath } from "../api/sandbox-path.ts";
import { deleteSandbox } from "../sandboxes/deletion.ts";
import { toMounts } from "./container-views.ts";
import type { Container } from "./containers.ts";
import type { Engine, EngineRoutes } from "./engine.ts";
import { Exchange } from "./exchange.ts";
import { getImage, listTags, toDockerConfig, withScratchFolder } from "./images.ts";

const KERNEL_FOLDERS = ["dev", "proc", "sys", "lost+found"];
/** Each guest has files of its own at these paths. */
const IDENTITY_FILES = /^etc\/(hosts|hostname|resolv\.conf|machine-id)$/;
const CHANGE_KINDS = { modified: 0, added: 1, deleted: 2 };
/** Removes the sandbox of an image if this process is killed. */
const READER_TIMEOUT_S = 3_600;

/** Yields an archive of the sandbox's files, without what is mounted. */
async function* readRoot(
  client: Client,
  path: string,
  signal: AbortSignal,
  mounts: readonly string[] = [],
) {
  const { items } = (await client.json(`${path}/files/list`, {
    query: { path: "/" },
    signal,
    silenceMs: 0,
  })) as { items: { name: string }[] };
  const isOwn = ({ name }: ArchiveEntry) =>
    !IDENTITY_FILES.test(name) && !mounts.some((mount) => `/${name}`.startsWith(`${mount}/`));
  for (const { name } of items) {
    if (KERNEL_FOLDERS.includes(name) || mounts.includes(`/${name}`)) continue;
    const archive = await client.open(`${path}/files`, {
      query: { path: `/${name}`, archive: true },
      signal,
      silenceMs: 0,
    });
    for await (const bytes of changeArchive(archive, (entry) => (isOwn(entry) ? entry : undefined)))
      if (bytes !== ARCHIVE_END) yield bytes;
  }
  yield ARCHIVE_END;
}

function readContainer({ client }: Engine, container: Container, signal: AbortSignal) {
  const mounts = [
    ...toMounts(container).map(({ Destination }) => Destination),
    ...Object.keys(container.config.HostConfig.Tmpfs ?? {}),
  ];
  return readRoot(client, container.path, signal, mounts);
}

async function* readImage({ io, client, size }: Engine, template_id: string, signal: AbortSignal) {
  const body = { template_id, idle: true, timeout_s: READER_TIMEOUT_S, ...size };
  const { sandbox_id } = await requestSandbox(io, client, body, { isNew: true, signal });
  try {
    yield* readRoot(client, sandboxPath(sandbox_id), signal);
  } finally {
    await deleteSandbox(client, sandbox_id, true);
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
  const before = await describeFiles(readImage(engine, container.sandbox.template_id, signal));
  const now = await describeFiles(readContainer(engine, container, signal));
  const mounts = toMounts(container).map(({ Destination }) => `${Destination}/`);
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
    const [layer, Config, hash] = [`${index}.tar`, `${index}.json`, createHash("sha256")];
    await pipeline(
      readImage(engine, image.template_id, call.signal),
      createWriteStream(join(dir, layer)),
    );
    await pipeline(createReadStream(join(dir, layer)), hash);
    const { architecture, os } = image.config;
    const rootfs = { type: "layers", diff_ids: [`sha256:${hash.digest("hex")}`] };
    await writeFile(
      join(dir, Config),
      JSON.stringify({
        architecture,
        os,
        created: image.created_at,
        config: toDockerConfig(image.config),
        rootfs,
      }),
    );
    manifest.push({
      Config,
      Layers: [layer],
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
    for await (const bytes of readContainer(
      engine,
      await engine.containers.get(name),
      call.signal,
    )) {
      if (!call.hasResponded) call.begin("application/x-tar");
      await call.write(bytes);
    }
  },
  "GET /containers/*/changes": listChanges,
  "GET /images/get": (engine, call) =>
    withScratchFolder((dir) => save(engine, call, call.url.searchParams.getAll("names"), dir)),
  "GET /images/*/get": (engine, call, name) =>
    withScratchFolder((dir) => save(engine, call, [name], dir)),
};
