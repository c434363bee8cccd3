/** Puts the pods' images into containerd, since there is no registry. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { findBusybox } from "../../../scripts/lib/demo-image.mjs";
import {
  type Descriptor,
  type LayerEntry,
  assembleOciLayout,
  makeTar,
  ociArchitecture,
  sha256Digest,
  writeIndex,
} from "../../../scripts/lib/oci-layout.mjs";
import { guestDir } from "../../../scripts/lib/tools.mjs";
import { run } from "../commands.ts";

export const PAUSE_IMAGE = "localhost/pause:latest";
export const REPOSITORY = "localhost/templatecenter";
/** Of the image with the tag `next`. */
export const NEXT_GUEST_VERSION = "1.0.0+0123456789ab";

const ctr = (...args: string[]) => run("ctr", ["--namespace=k8s.io", ...args]);

async function importLayout(dir: string): Promise<void> {
  await run("tar", ["-cf", `${dir}.tar`, "-C", dir, "."]);
  await ctr("images", "import", `${dir}.tar`);
}

/** Holds a pod's namespaces, as Kubernetes' own pause image does. */
async function importPause(): Promise<void> {
  const content = findBusybox(ociArchitecture());
  await assembleOciLayout("pause", {
    layers: [{ entries: [{ path: "busybox", type: "file", mode: 0o755, content }] }],
    config: { Entrypoint: ["/busybox", "sleep", "2147483647"], User: "65535:65535" },
    tag: PAUSE_IMAGE,
  });
  await importLayout("pause");
}

/** Returns this host's guest files with another initramfs: a kernel ignores zeros at its end. */
function listNextGuestFiles(): LayerEntry[] {
  const read = (name: string) => readFileSync(join(guestDir, name));
  const initramfs = Buffer.concat([read("initramfs.cpio"), Buffer.alloc(512)]);
  const record = JSON.parse(read("guest.json").toString());
  record.guest_image_version = NEXT_GUEST_VERSION;
  record.files["initramfs.cpio"] = {
    sha256: sha256Digest(initramfs).replace("sha256:", ""),
    size_bytes: initramfs.length,
  };
  const files = {
    vmlinuz: read("vmlinuz"),
    "initramfs.cpio": initramfs,
    "guest.json": JSON.stringify(record),
  };
  return Object.entries(files).map(([name, content]) => ({
    path: `usr/local/share/templatecenter/guest/${name}`,
    type: "file",
    content,
  }));
}

/** Adds one layer to the image. The layout lacks the others, which containerd has already. */
async function importNext(): Promise<void> {
  const readBlob = async (digest: string) =>
    JSON.parse(await ctr("content", "get", digest)) as unknown;
  const listed = await ctr("images", "list", `name==${REPOSITORY}:latest`);
  const manifest = (await readBlob(/sha256:\w+/.exec(listed)![0])) as {
    mediaType: string;
    config: Descriptor;
    layers: Descriptor[];
  };
  const config = (await readBlob(manifest.config.digest)) as { rootfs: { diff_ids: string[] } };
  await assembleOciLayout("next", { layers: [] });
  const writeBlob = (mediaType: string, bytes: Buffer): Descriptor => {
    const digest = sha256Digest(bytes);
    writeFileSync(`next/blobs/${digest.replace(":", "/")}`, bytes);
    return { mediaType, digest, size: bytes.length };
  };
  const toJson = (value: object) => Buffer.from(JSON.stringify(value));
  const layer = writeBlob(
    "application/vnd.oci.image.layer.v1.tar",
    await makeTar(listNextGuestFiles()),
  );
  manifest.layers.push(layer);
  config.rootfs.diff_ids.push(layer.digest);
  manifest.config = writeBlob(manifest.config.mediaType, toJson(config));
  const annotations = { "org.opencontainers.image.ref.name": `${REPOSITORY}:next` };
  await writeIndex("next", [{ ...writeBlob(manifest.mediaType, toJson(manifest)), annotations }]);
  await importLayout("next");
}

/** @param archive has the image `REPOSITORY` with the tag `latest` */
export async function importImages(archive: string): Promise<void> {
  await importPause();
  await ctr("images", "import", archive);
  await importNext();
}
