// Makes the layers of the benches of related images. Large ones are made once, in the cache.
import { hash, randomBytes } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, readdirSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { gunzipSync, gzipSync } from "node:zlib";
import { makeLayer } from "../../lib/counting-registry.mjs";
import { findBusybox } from "../../lib/demo-image.mjs";
import { makeTar, ociArchitecture, sha256Digest } from "../../lib/oci-layout.mjs";
import { unpackPackages } from "../../lib/unpacked-packages.mjs";
import { cacheDir } from "../daemon-process.mjs";
import { debianImages, findLayer } from "../image-inputs.mjs";

const DIR = join(cacheDir, "bench/family-1");
/** What a task's image typically installs: sources, tests, data and compiled libraries. */
const LIBRARIES = ["python3-scipy", "python3-numpy", "python3-django"];
const LIBRARY_BYTES = 100_000_000;
const CHANGED_SHARE = 0.05;
/** With Debian, these make 2 GB. */
const FILLERS = 17;

/** @param make returns the layer's archive, and its blob if that is compressed */
async function cacheLayer(name, make) {
  const file = join(DIR, name);
  if (!existsSync(`${file}.json`)) {
    console.log(`making the layer ${name} (once)`);
    const { tar, blob = tar } = await make();
    const diffId = sha256Digest(tar);
    const digest = blob === tar ? diffId : sha256Digest(blob);
    mkdirSync(DIR, { recursive: true });
    writeFileSync(file, blob);
    writeFileSync(`${file}.json`, JSON.stringify({ digest, diffId, size: blob.length }));
  }
  return { ...JSON.parse(readFileSync(`${file}.json`, "utf8")), file };
}

const inSequence = async (count, make) => {
  const results = [];
  for (let n = 0; n < count; n++) results.push(await make(n));
  return results;
};

/** Adds the folders of the files. */
function toEntries(files) {
  const folders = new Set();
  const addFolder = (path) => {
    if (path === "." || folders.has(path)) return [];
    folders.add(path);
    return [...addFolder(dirname(path)), { path, type: "directory" }];
  };
  return files.flatMap((file) => [...addFolder(dirname(file.path)), { type: "file", ...file }]);
}

/** Lists 100 MB of real files. Those that differ between images are spread evenly among them. */
function readLibraries() {
  const root = join(unpackPackages(LIBRARIES), "usr/lib/python3/dist-packages");
  const paths = readdirSync(root, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .sort();
  const files = [];
  const sums = { bytes: 0, changedBytes: 0, changedFiles: 0 };
  for (const path of paths) {
    const content = readFileSync(path);
    if (sums.bytes + content.length > LIBRARY_BYTES) continue;
    sums.bytes += content.length;
    const differs =
      sums.changedFiles < files.length * CHANGED_SHARE &&
      sums.changedBytes + content.length <= LIBRARY_BYTES * CHANGED_SHARE;
    if (differs) sums.changedFiles++;
    if (differs) sums.changedBytes += content.length;
    files.push({ path: relative(root, path), content, differs });
  }
  return files;
}

/** A first line of another length moves all bytes, so that versions share no block of the file. */
const toVersion = (content, version) =>
  Buffer.concat([Buffer.from(`#${"-".repeat(version * 61)}\n`), content]);

/** Debian with Python, git and curl. */
export const debianLayer = () =>
  cacheLayer("debian", async () => {
    const blob = readFileSync(findLayer(join((await debianImages()).dir, "v1")));
    return { tar: gunzipSync(blob), blob };
  });

/** The same without compression, for rows that do not time its conversions. */
export const plainDebianLayer = () =>
  cacheLayer("debian-plain", async () => ({
    tar: gunzipSync(readFileSync((await debianLayer()).file)),
  }));

/** Ten layers of 100 MB, in which 95 % of the files are equal. */
export const libraryLayers = () =>
  inSequence(10, (n) =>
    cacheLayer(`libraries-${n}`, async () => {
      const files = readLibraries().map(({ path, content, differs }) => ({
        path: `opt/libraries/${path}`,
        content: differs ? toVersion(content, n) : content,
      }));
      const tar = await makeTar(toEntries(files));
      return { tar, blob: gzipSync(tar, { level: 1 }) };
    }),
  );

/** Layers of 100 MB without an equal file. They are not compressed, since no row times them. */
export const fillerLayers = () =>
  inSequence(FILLERS, (n) =>
    cacheLayer(`filler-${n}`, async () => {
      const files = readLibraries().map(({ path, content }) => ({
        path: `opt/filler-${n}/${path}`,
        content: toVersion(content, 10 + n),
      }));
      return { tar: await makeTar(toEntries(files)) };
    }),
  );

/** 300,000 small files, which all differ, in 33,000 folders. */
export const manyFilesLayer = () =>
  cacheLayer("many-files", async () => {
    const files = Array.from({ length: 300_000 }, (_, n) => ({
      path: `files/${Math.floor(n / 100)}/${Math.floor(n / 10) % 10}/file-${n}.js`,
      content: `export const value = "${hash("sha256", String(n))}";\n`,
    }));
    const tar = await makeTar(toEntries(files));
    return { tar, blob: gzipSync(tar, { level: 1 }) };
  });

/** The files /task/0, /task/1 and so on, which neither compress nor share anything. */
export async function randomLayer(count, mebibytes) {
  const files = Array.from({ length: count }, (_, n) => ({
    path: `task/${n}`,
    content: randomBytes(mebibytes * 2 ** 20),
  }));
  return { ...(await makeLayer(toEntries(files), 0)), firstMd5: hash("md5", files[0].content) };
}

/** What each image of a family adds to the base. */
export const taskLayer = () => randomLayer(5, 1);

/** For an engine's first container and build, whose costs belong to no image. */
export const busyboxLayer = () =>
  makeLayer([
    ...toEntries([{ path: "bin/busybox", mode: 0o755, content: findBusybox(ociArchitecture()) }]),
    ...["sh", "ls", "true"].map((name) => ({
      path: `bin/${name}`,
      type: "symlink",
      target: "busybox",
    })),
  ]);
