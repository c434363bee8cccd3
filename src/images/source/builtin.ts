/**
 * Makes `builtin:busybox` in memory: the guests' static busybox with all its programs, and a page
 * for its web server. The image has no timestamps, so an equal busybox gives an equal digest.
 */
import { AppError, type Platform } from "../../domain/index.ts";
import { computeDigest } from "../../formats/oci/digest.ts";
import type { TarEntryKind } from "../../formats/tar/tar-entry.ts";
import { ARCHIVE_END, paddingFor, tarHeaders } from "../../formats/tar/tar-writer.ts";
import { type ImageContent, readImage } from "./image.ts";

const FOLDERS = ["bin", "etc", "home", "usr", "usr/bin", "var", "www"];
const TEXTS = {
  "etc/passwd": "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/home:/bin/false\n",
  "etc/group": "root:x:0:\nnogroup:x:65534:\n",
  "www/index.html": "hello from a sandbox\n",
  "www/health": "ok\n",
};
const CONFIG = {
  Cmd: ["sh"],
  Env: ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"],
};
const MANIFEST_TYPE = "application/vnd.oci.image.manifest.v1+json";

function toEntry(
  kind: TarEntryKind,
  name: string,
  mode: number,
  { content = Buffer.alloc(0), linkName = "" }: { content?: Buffer; linkName?: string } = {},
): Buffer[] {
  const unset = { uid: 0, gid: 0, mtimeSeconds: 0, deviceMajor: 0, deviceMinor: 0 };
  const headers = tarHeaders({ ...unset, kind, name, mode, linkName, sizeBytes: content.length });
  return [...headers, content, paddingFor(content.length)];
}

const APPLET_NAME = /^(?:\[\[?|[a-z][\w.-]*)$/;
/** The guest's init script needs these, so every usable busybox has them. */
const KNOWN_APPLETS = ["cat", "mkdir", "mount", "sh"];

/**
 * Lists the programs in a busybox, as `busybox --list` does. The file is not run, because it may be
 * for another architecture. Busybox keeps the names in one sorted table of C strings, for a binary
 * search.
 * @returns an empty list if the program has no such table
 */
function listApplets(program: Buffer): string[] {
  const tables = program.toString("latin1").matchAll(/(?:[\w.[-]{1,40}\0){20,}/g);
  for (const [table] of tables) {
    // No zero separates the first name from the data before the table.
    const names = table.replace(/^[^]*(?=\[\0\[\[\0)/, "").split("\0");
    const found = splitSorted(names).find((run) =>
      KNOWN_APPLETS.every((name) => run.includes(name)),
    );
    if (found !== undefined) return found;
  }
  return [];
}

/** Splits texts into runs of ascending names. */
function splitSorted(texts: readonly string[]): string[][] {
  let run: string[] = [];
  const runs = [run];
  for (const text of texts) {
    const isName = APPLET_NAME.test(text);
    if (!isName || text <= (run.at(-1) ?? "")) runs.push((run = []));
    if (isName) run.push(text);
  }
  return runs;
}

function makeLayer(busybox: Buffer): Buffer {
  const applets = listApplets(busybox).filter((name) => name !== "busybox");
  if (applets.length === 0) {
    const fix = "name another one: templatecenter guest install --busybox FILE";
    const text = `the guests' busybox has no readable list of its programs; ${fix}`;
    throw new AppError("guest_assets_missing", text);
  }
  return Buffer.concat([
    ...FOLDERS.flatMap((name) => toEntry("directory", name, 0o755)),
    ...toEntry("directory", "root", 0o700),
    ...toEntry("directory", "tmp", 0o1777),
    ...toEntry("file", "bin/busybox", 0o755, { content: busybox }),
    ...applets.flatMap((name) => toEntry("symlink", `bin/${name}`, 0o777, { linkName: "busybox" })),
    // The first lines of scripts name this path.
    ...toEntry("symlink", "usr/bin/env", 0o777, { linkName: "/bin/busybox" }),
    ...Object.entries(TEXTS).flatMap(([name, text]) =>
      toEntry("file", name, 0o644, { content: Buffer.from(text) }),
    ),
    ARCHIVE_END,
  ]);
}

const toDocument = (value: object): Buffer => Buffer.from(JSON.stringify(value));

const toDescriptor = (type: string, bytes: Buffer) => ({
  mediaType: `application/vnd.oci.image.${type}`,
  digest: computeDigest(bytes),
  size: bytes.length,
});

/** @throws AppError guest_assets_missing */
export async function makeBuiltinImage(
  busybox: Buffer,
  platform: Platform,
): Promise<ImageContent & { readonly layer: Buffer }> {
  const layer = makeLayer(busybox);
  const descriptor = toDescriptor("layer.v1.tar", layer);
  const config = toDocument({
    os: "linux",
    architecture: platform.architecture,
    config: CONFIG,
    rootfs: { type: "layers", diff_ids: [descriptor.digest] },
  });
  const bytes = toDocument({
    schemaVersion: 2,
    mediaType: MANIFEST_TYPE,
    config: toDescriptor("config.v1+json", config),
    layers: [descriptor],
  });
  const manifest = { bytes, mediaType: MANIFEST_TYPE };
  const documents = { readManifest: async () => manifest, readConfig: async () => config };
  return { ...(await readImage(manifest, documents, platform)), layer };
}
