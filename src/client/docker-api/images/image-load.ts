/** `docker load`. An image's id is the digest of its configuration, unless `save` has noted one. */
import { createReadStream, createWriteStream } from "node:fs";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { z } from "zod";
import { type ImageIdentity, type ImageInfo, imageIdentitySchema } from "../../../domain/index.ts";
import { type ArchiveFiles, openArchive } from "../../../formats/oci/archive.ts";
import { computeDigest } from "../../../formats/oci/digest.ts";
import { createUpload, type Upload } from "../../dockerfile/archive.ts";
import { sendUploads } from "../../dockerfile/build-calls.ts";
import type { Engine } from "../engine.ts";
import { DockerError, ignoreErrors, toDockerError } from "../protocol/errors.ts";
import type { Exchange } from "../protocol/exchange.ts";
import { parseFields } from "../protocol/field-names.ts";
import {
  convertImage,
  getIdentity,
  listImages,
  publishImage,
  removeImage,
  shortName,
} from "./images.ts";
import { createThinArchive } from "./thin-archive.ts";

const manifestSchema = z.array(
  z.object({
    Config: z.string(),
    RepoTags: z.array(z.string()).default([]),
    Layers: z.array(z.string()).default([]),
    /** By the digest of the saved configuration, so that an edited image gets a new id. */
    SavedFrom: z.record(z.string(), imageIdentitySchema).default({}),
  }),
);
const configSchema = z.object({
  rootfs: z.object({ diff_ids: imageIdentitySchema.shape.layers.default([]) }),
});

async function readDocument<T>(archive: ArchiveFiles, path: string, schema: z.ZodType<T>) {
  const bytes = await (await archive.find(path)).read();
  try {
    return {
      digest: computeDigest(bytes),
      value: parseFields(schema, new TextDecoder().decode(bytes)),
    };
  } catch (error) {
    throw new DockerError(
      400,
      `cannot read ${path} of the archive: ${toDockerError(error).message}`,
    );
  }
}

async function readEntries(archive: ArchiveFiles) {
  const entries = [];
  const manifest = await readDocument(archive, "manifest.json", manifestSchema);
  for (const { Config, RepoTags: names, Layers: layers, SavedFrom } of manifest.value) {
    const { digest, value } = await readDocument(archive, Config, configSchema);
    const saved = SavedFrom[digest];
    const identity = saved
      ? { id: saved.id, layers: saved.layers, unverified: true }
      : { id: digest, layers: value.rootfs.diff_ids };
    entries.push({ names, identity, config: Config, layers, diffIds: value.rootfs.diff_ids });
  }
  return entries;
}

async function loadEntry(
  engine: Engine,
  call: Exchange,
  image: string,
  identity: ImageIdentity,
): Promise<ImageInfo> {
  const { client } = engine;
  const known = (await listImages(client)).find((image) => getIdentity(image).id === identity.id);
  // Any archive can note any id, so such an image never stands in for the original.
  const mayReuse = identity.unverified === true || known?.identity?.unverified !== true;
  const request = { image, identity, same_as: mayReuse ? known?.template_id : undefined };
  const loaded = await convertImage(engine, call, request);
  const isReplaced =
    known !== undefined &&
    known.template_id !== loaded.template_id &&
    loaded.identity?.id === identity.id;
  if (isReplaced && !identity.unverified) {
    await publishImage(engine, loaded.template_id, known.names);
    await removeImage(engine, known.template_id, {}).catch(
      ignoreErrors("image_not_found", "template_protected", "template_in_use"),
    );
  }
  return loaded;
}

async function send({ io, client }: Engine, upload: Upload): Promise<string> {
  await sendUploads(io, client, new Map([[upload.hash, upload]]), false);
  return upload.hash;
}

export async function loadImages(engine: Engine, call: Exchange, dir: string): Promise<void> {
  const path = join(dir, "image");
  await pipeline(call.request, createWriteStream(path));
  call.begin();
  const archive = await openArchive(path, () => open(join(dir, "plain"), "wx+"), call.signal);
  let entries: Awaited<ReturnType<typeof readEntries>>;
  let thinHash: string | undefined;
  try {
    entries = await readEntries(archive);
    const thin = await createThinArchive(engine, archive, entries);
    thinHash = thin && (await send(engine, thin));
  } finally {
    await archive.close();
  }
  const sendWhole = async () => send(engine, await createUpload(() => createReadStream(path)));
  let hash = thinHash ?? (await sendWhole());
  for (const [index, { names, identity }] of entries.entries()) {
    const load = () => loadEntry(engine, call, `docker-archive:@${hash}:@${index}`, identity);
    const image = await load().catch(async (error: unknown) => {
      if (hash !== thinHash || call.signal.aborted) throw error;
      hash = await sendWhole();
      return load();
    });
    await publishImage(engine, image.template_id, names);
    engine.events.publishImage("load", image);
    for (const name of names) await call.line({ stream: `Loaded image: ${shortName(name)}\n` });
    if (names.length === 0)
      await call.line({ stream: `Loaded image ID: ${getIdentity(image).id}\n` });
  }
}
