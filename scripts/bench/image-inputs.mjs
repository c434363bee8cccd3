// Makes the images that the bench builds.
import { execFileSync, spawn } from "node:child_process";
import { createHash, randomFillSync } from "node:crypto";
import {
  appendFileSync,
  createReadStream,
  createWriteStream,
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { createGunzip, createGzip, gunzipSync, gzipSync } from "node:zlib";
import { writeIndex } from "../lib/oci-layout.mjs";
import { cacheDir } from "./daemon-process.mjs";

export const run = (file, args, options = {}) =>
  execFileSync(file, args, { stdio: ["ignore", "pipe", "ignore"], maxBuffer: 2 ** 26, ...options });

async function gzipTar(folder, file) {
  const tar = spawn("tar", ["--numeric-owner", "--sort=name", "-C", folder, "-cf", "-", "."]);
  await pipeline(tar.stdout, createGzip({ level: 6 }), createWriteStream(file));
}

const sha256 = () => createHash("sha256");

async function hashStream(stream) {
  const hash = sha256();
  for await (const bytes of stream) hash.update(bytes);
  return hash.digest("hex");
}

/**
 * Creates a Debian root filesystem of about 270 MB, and a second version with 4 % of its data
 * changed.
 */
export async function debianImages() {
  const dir = join(cacheDir, "bench/debian-3");
  const references = { v1: `oci:${join(dir, "v1")}:bench`, v2: `oci:${join(dir, "v2")}:bench` };
  if (existsSync(join(dir, "done"))) return { dir, references };
  console.log("making the Debian image (once): debootstrap, then two versions of it");
  rmSync(dir, { recursive: true, force: true });
  mkdirSync(dir, { recursive: true });
  const tree = join(dir, "tree");
  run("debootstrap", ["--variant=minbase", "--include=python3,git,curl", "bookworm", tree], {
    stdio: "ignore",
  });
  for (const path of ["var/cache/apt/archives", "var/lib/apt/lists"]) {
    rmSync(join(tree, path), { recursive: true, force: true });
  }
  const blobs = { v1: join(dir, "v1.tar.gz"), v2: join(dir, "v2.tar.gz") };
  await gzipTar(tree, blobs.v1);
  writeFileSync(join(tree, "aaa-new-file"), randomFillSync(Buffer.alloc(10 * 2 ** 20)));
  const docs = readdirSync(join(tree, "usr/share/doc")).slice(0, 60);
  for (const name of docs) {
    const path = join(tree, "usr/share/doc", name, "copyright");
    if (existsSync(path)) appendFileSync(path, "one line more\n");
  }
  await gzipTar(tree, blobs.v2);
  rmSync(tree, { recursive: true, force: true });
  for (const [version, blob] of Object.entries(blobs)) {
    const digest = await hashStream(createReadStream(blob));
    const diffId = await hashStream(createReadStream(blob).pipe(createGunzip()));
    await writeLayout(join(dir, version), [{ blob, digest, diffId }]);
  }
  writeFileSync(join(dir, "done"), "");
  return { dir, references };
}

export const findLayer = (layout) => {
  const read = (digest) => join(layout, "blobs/sha256", digest.slice(7));
  const [manifest] = JSON.parse(readFileSync(join(layout, "index.json"), "utf8")).manifests;
  return read(JSON.parse(readFileSync(read(manifest.digest), "utf8")).layers[0].digest);
};

/** Cuts the first version's archive between entries into eight layers of about equal size. */
export const eightLayers = (dir) =>
  deriveImage(dir, "eight", function* (tar) {
    const cuts = [0];
    for (let at = 0; cuts.length < 8;) {
      const isLongName = "LK".includes(String.fromCharCode(tar[at + 156]));
      const size = Number.parseInt(tar.toString("latin1", at + 124, at + 136), 8);
      at += 512 + Math.ceil(size / 512) * 512;
      if (!isLongName && at >= (tar.length * cuts.length) / 8) cuts.push(at);
    }
    for (const [index, start] of cuts.entries()) yield [tar.subarray(start, cuts[index + 1])];
  });

/** A path that ends with a slash is a folder. */
function tarHeader(path, size) {
  const isFolder = path.endsWith("/");
  const header = Buffer.alloc(512);
  header.write(path, 0);
  header.write(`0000${isFolder ? 755 : 644}\0` + "0000000\0".repeat(2), 100);
  header.write(Math.floor(size).toString(8).padStart(11, "0") + "\0", 124);
  header.write("00000000000\0", 136);
  header.write(`        ${isFolder ? 5 : 0}`, 148);
  header.write("ustar\x0000", 257);
  const sum = header.reduce((total, byte) => total + byte, 0);
  header.write(sum.toString(8).padStart(6, "0") + "\0 ", 148);
  return header;
}

const tarEntry = (path, bytes = Buffer.alloc(0)) => [
  tarHeader(path, bytes.length),
  bytes,
  Buffer.alloc(-bytes.length & 511),
];

/**
 * Makes an image once, beside the Debian image.
 * @param makeLayers gets the Debian image's archive, and yields the content of each layer in parts
 */
async function deriveImage(dir, name, makeLayers) {
  const layout = join(dir, name);
  if (existsSync(join(layout, "index.json"))) return `oci:${layout}:bench`;
  const layers = [];
  for (const parts of makeLayers(gunzipSync(readFileSync(findLayer(join(dir, "v1")))))) {
    const content = Buffer.concat([...parts, Buffer.alloc(1024)]);
    const blob = join(dir, `${name}-${layers.length}.tar.gz`);
    writeFileSync(blob, gzipSync(content));
    const digest = await hashStream(createReadStream(blob));
    layers.push({ blob, digest, diffId: await hashStream([content]) });
  }
  return writeLayout(layout, layers);
}

/** 60,000 files of up to 4 kB in 2,000 folders, as many as a large `node_modules` has. */
export const smallFiles = (dir) =>
  deriveImage(dir, "small-files", function* (debian) {
    const parts = [];
    for (let file = 0, at = 0; file < 60_000; file++) {
      const folder = `package-${Math.floor(file / 30)}/`;
      if (file % 30 === 0) parts.push(...tarEntry(folder));
      const bytes = debian.subarray(at, (at += (file * 2_477) % 4_096));
      parts.push(...tarEntry(`${folder}file-${file % 30}.js`, bytes));
    }
    yield parts;
  });

/** Three layers with one file of 160 MiB each. The last is random, like the weights of a model. */
export const largeFiles = (dir) =>
  deriveImage(dir, "large-files", function* (debian) {
    const size = 160 * 2 ** 20;
    yield tarEntry("first.bin", debian.subarray(0, size));
    yield tarEntry("second.bin", debian.subarray(-size));
    yield tarEntry("weights.bin", randomFillSync(Buffer.alloc(size)));
  });

/** Creates an image with one gzip layer of more than 2 GiB. */
export async function largeImage(work) {
  const blob = join(work, "large.tar.gz");
  const size = 2.25 * 2 ** 30;
  const header = tarHeader("large.bin", size);
  const piece = Buffer.alloc(2 ** 20, "a line that shrinks well\n");
  async function* tar() {
    yield header;
    for (let written = 0; written < size; written += piece.length) {
      randomFillSync(piece, 0, 2 ** 17);
      // Yields a copy, because the compressor may read it after the next round has changed `piece`.
      yield Buffer.from(piece);
    }
    yield Buffer.alloc(1024);
  }
  const diff = sha256();
  const zip = sha256();
  async function* hashed(stream, hash) {
    for await (const bytes of stream) {
      hash.update(bytes);
      yield bytes;
    }
  }
  const gzip = Readable.from(hashed(tar(), diff)).pipe(createGzip({ level: 1 }));
  await pipeline(hashed(gzip, zip), createWriteStream(blob));
  return writeLayout(join(work, "large"), [
    { blob, digest: zip.digest("hex"), diffId: diff.digest("hex") },
  ]);
}

async function writeLayout(dir, files) {
  const store = join(dir, "blobs/sha256");
  mkdirSync(store, { recursive: true });
  const put = (value, mediaType) => {
    const bytes = Buffer.from(JSON.stringify(value));
    const hash = createHash("sha256").update(bytes).digest("hex");
    writeFileSync(join(store, hash), bytes);
    return { mediaType, digest: `sha256:${hash}`, size: bytes.length };
  };
  const architecture = process.arch === "x64" ? "amd64" : process.arch;
  const rootfs = { type: "layers", diff_ids: files.map(({ diffId }) => `sha256:${diffId}`) };
  const oci = "application/vnd.oci.image";
  const config = put({ architecture, os: "linux", config: {}, rootfs }, `${oci}.config.v1+json`);
  const layers = files.map(({ blob, digest }) => {
    const { size } = statSync(blob);
    run("mv", [blob, join(store, digest)]);
    return { mediaType: `${oci}.layer.v1.tar+gzip`, digest: `sha256:${digest}`, size };
  });
  const body = { schemaVersion: 2, mediaType: `${oci}.manifest.v1+json`, config, layers };
  const manifest = put(body, `${oci}.manifest.v1+json`);
  writeFileSync(join(dir, "oci-layout"), '{"imageLayoutVersion":"1.0.0"}');
  await writeIndex(dir, [
    { ...manifest, annotations: { "org.opencontainers.image.ref.name": "bench" } },
  ]);
  return `oci:${dir}:bench`;
}
