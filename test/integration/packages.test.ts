/** Packages in a root filesystem, read from images whose layers change them. */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, symlinkSync, truncateSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { afterAll, expect, test } from "vitest";
import { packageUrl, spdxDocument, type PackageList } from "../../src/domain/index.ts";
import { readFilePackages } from "../../src/images/packages/file-packages.ts";
import { createRootfsBuilder } from "../../src/images/rootfs-builder.ts";
import { writeFiles } from "../support/dockerfiles.ts";
import { realClock } from "../support/real-clock.ts";
import { createImage } from "../support/resolved-image.ts";
import { TarBuilder } from "../support/tar-builder.ts";
import { findPrograms } from "../../scripts/lib/tools.mjs";

const dir = mkdtempSync(join(tmpdir(), "tc-packages-"));
afterAll(() => rmSync(dir, { recursive: true }));
const builder = createRootfsBuilder({ clock: realClock, threadEntry: null });

let count = 0;
/** Builds an image of these layers, and lists what is in it. */
async function listPackages(...layers: readonly TarBuilder[]): Promise<PackageList> {
  const { image } = createImage(layers.map((layer) => ({ blob: layer.build() })));
  const output = join(dir, `${count++}.ext4`);
  const { packages } = await builder.build(image, output, { sync: false });
  if (packages === undefined) throw new Error("the build has no list");
  // The results of build steps are listed from their file.
  const read = await readFilePackages({ path: output });
  expect({ ...read, unread: read.unread.toSorted() }).toEqual({
    ...packages,
    unread: packages.unread.toSorted(),
  });
  rmSync(output);
  return packages;
}
const names = ({ packages }: PackageList) =>
  packages.map(({ kind, name, version }) => `${kind} ${name} ${version}`);

const dpkg = (...packages: readonly string[]) =>
  packages
    .map((one) => {
      const [name, version, status = "install ok installed"] = one.split(" ");
      const state = status === "gone" ? "deinstall ok config-files" : "install ok installed";
      return `Package: ${name}\nStatus: ${state}\nArchitecture: amd64\nVersion: ${version}\nDescription: a\n Version: 9\n`;
    })
    .join("\n");

test("the final state counts: upper layers replace and remove packages", async () => {
  const base = new TarBuilder()
    .file("usr/lib/os-release", 'NAME="Debian"\nID=debian\nVERSION_ID="12"\n')
    .file("var/lib/dpkg/status", dpkg("bash 5.2-1", "old 1.0", "kept 3:1+b1"))
    .file("app/node_modules/left-pad/package.json", '{"name":"left-pad","version":"1.3.0"}')
    .file("app/node_modules/gone/package.json", '{"name":"gone","version":"1.0.0"}');
  const upper = new TarBuilder()
    .file("var/lib/dpkg/status", dpkg("bash 5.2-2", "old 1.0 gone", "kept 3:1+b1"))
    .file("app/node_modules/.wh.gone", "");
  const list = await listPackages(base, upper);
  expect(list).toMatchObject({ distribution: "debian-12", unread: [] });
  expect(names(list)).toEqual(["deb bash 5.2-2", "deb kept 3:1+b1", "npm left-pad 1.3.0"]);
});

test("apk, rpm, Python and distroless databases are read, behind links too", async () => {
  const apk =
    "C:Q1x=\nP:musl\nV:1.2.5-r0\nA:x86_64\nF:lib\n\nP:busybox\nV:1.36.1-r29\nA:x86_64\n\n";
  const alpine = new TarBuilder().symlink("lib", "usr/lib").file("usr/lib/apk/db/installed", apk);
  expect(names(await listPackages(alpine))).toEqual([
    "apk busybox 1.36.1-r29",
    "apk musl 1.2.5-r0",
  ]);

  const database = gunzipSync(readFileSync("test/fixtures/rpmdb.sqlite.gz"));
  const fedora = new TarBuilder()
    .file("etc/os-release", "ID=fedora\nVERSION_ID=40\n")
    .file("usr/lib/sysimage/rpm/rpmdb.sqlite", database)
    .file("usr/lib/sysimage/rpm/rpmdb.sqlite-wal", "");
  const rpm = await listPackages(fedora);
  expect(names(rpm)).toEqual(["rpm demo-one 1.2-4.fc40", "rpm demo-two 2:1.3-4.fc40"]);
  expect(rpm.unread).toEqual([]);

  const python = new TarBuilder()
    .file(
      "usr/lib/python3/site-packages/Flask_Login-0.6.dist-info/METADATA",
      `Metadata-Version: 2.1\r\nName: Flask_Login\r\nVersion: 0.6.3\r\n\r\n${"Name: not\n".repeat(9_000)}`,
    )
    .file("usr/lib/python3/dist-packages/six.egg-info", "Name: six\nVersion: 1.16.0\n")
    .file("var/lib/dpkg/status.d/base-files", "Package: base-files\nVersion: 12.4\n")
    .file("var/lib/dpkg/status.d/base-files.md5sums", "Package: no\nVersion: 1\n");
  expect(names(await listPackages(python))).toEqual([
    "deb base-files 12.4",
    "pypi flask-login 0.6.3",
    "pypi six 1.16.0",
  ]);
});

test("packages of a distribution name their source packages", async () => {
  const status = ["Source: glibc (2.36-9)\n", "Source: glibc\n", ""]
    .map((source, n) => `Package: lib${n}\n${source}Version: 2.36-9+b1\n`)
    .join("\n");
  const { packages } = await listPackages(
    new TarBuilder()
      .file("var/lib/dpkg/status", status)
      .file("lib/apk/db/installed", "P:libssl3\nV:3.3-r0\no:openssl\n")
      .file("var/lib/rpm/rpmdb.sqlite", gunzipSync(readFileSync("test/fixtures/rpmdb.sqlite.gz"))),
  );
  expect(packages.map(({ source }) => `${source?.name} ${source?.version}`)).toEqual([
    "openssl 3.3-r0",
    "glibc 2.36-9",
    "glibc 2.36-9+b1",
    "lib2 2.36-9+b1",
    "demo-one 1.2-4.fc40",
    "demo-two 2:1.3-4.fc40",
  ]);
});

test("a filesystem of mke2fs is read too: small blocks, hashed folders, long links", async () => {
  const tree = join(dir, "tree");
  const long = "d".repeat(100);
  const modules = Array.from({ length: 300 }, (_, n): [string, string] => [
    `node_modules/m${n}/package.json`,
    JSON.stringify({ name: `m${n}`, version: "1" }),
  ]);
  writeFiles(tree, { ...Object.fromEntries(modules), [`${long}/lib/dpkg/status`]: dpkg("bash 5") });
  symlinkSync(long, join(tree, "var"));
  const file = join(dir, "mke2fs.ext4");
  execFileSync("/sbin/mke2fs", ["-q", "-t", "ext4", "-b", "1024", "-d", tree, file, "16M"]);
  execFileSync("/sbin/e2fsck", ["-fyD", file], { stdio: "ignore" });
  const found = names(await readFilePackages({ path: file }));
  expect([found.length, found[0]]).toEqual([301, "deb bash 5"]);
  truncateSync(file, 4_096);
  await expect(readFilePackages({ path: file })).rejects.toThrow("the filesystem is damaged");
});

/** A program with the section in which the Go linker names the modules, and nothing else. */
function goProgram(modules: string): Buffer {
  const text = (content: string) => {
    const length = Buffer.byteLength(content);
    return Buffer.concat([
      Buffer.from([(length & 0x7f) | 0x80, length >> 7]),
      Buffer.from(content, "latin1"),
    ]);
  };
  const frame = "0123456789abcdef";
  const head = Buffer.alloc(32);
  head.write("\xff Go buildinf:\x08\x02", "latin1");
  const info = Buffer.concat([head, text("go1.22.5"), text(`${frame}${modules}\n${frame}`)]);
  const names = Buffer.from("\0.shstrtab\0.go.buildinfo\0");
  const file = Buffer.alloc(600_000);
  const table = 500_000;
  file.write("\x7fELF\x02\x01", "latin1");
  file.writeBigUInt64LE(BigInt(table), 40);
  for (const [value, at] of [
    [64, 58],
    [3, 60],
    [1, 62],
  ] as const)
    file.writeUInt16LE(value, at);
  for (const [index, name, bytes, location] of [
    [1, 1, names, 4_096],
    [2, 11, info, 300_001],
  ] as const) {
    file.writeUInt32LE(name, table + index * 64);
    file.writeBigUInt64LE(BigInt(location), table + index * 64 + 24);
    file.writeBigUInt64LE(BigInt(bytes.length), table + index * 64 + 32);
    file.set(bytes, location);
  }
  return file;
}

test("programs written in Go list their modules", async () => {
  const modules = [
    "path\texample.com/serve/cmd",
    "mod\texample.com/serve\t(devel)\t",
    "dep\tgithub.com/a/b/v2\tv2.1.0\th1:x=",
    "dep\tgithub.com/old/c\tv1.0.0",
    "=>\tgithub.com/new/c\tv1.0.1\th1:y=",
    "build\t-compiler=gc",
  ].join("\n");
  const mode = { mode: 0o755 };
  const made = new TarBuilder()
    .file("serve", goProgram(modules), mode)
    .file("data", goProgram(modules));
  expect(names(await listPackages(made))).toEqual([
    "golang example.com/serve (devel)",
    "golang github.com/a/b/v2 v2.1.0",
    "golang github.com/new/c v1.0.1",
    "golang stdlib 1.22.5",
  ]);
  // The linker's own output, of the program that serves images to other tests.
  const program = readFileSync(findPrograms("docker-registry")[0]!);
  const real = names(await listPackages(new TarBuilder().file("serve", program, mode)));
  expect(real).toContainEqual(expect.stringMatching(/^golang stdlib 1\.\d+/));
});

test("damaged files are named, and change nothing else", async () => {
  const database = gunzipSync(readFileSync("test/fixtures/rpmdb.sqlite.gz"));
  // The last pages hold headers.
  const cut = database.subarray(0, database.length - 150_000);
  const loop = Buffer.from(database);
  loop.fill(1, 4_096);
  const bad = new TarBuilder()
    .file("var/lib/rpm/rpmdb.sqlite", cut)
    .file("usr/share/rpm/rpmdb.sqlite", loop)
    .file("var/lib/rpm/Packages", "Berkeley DB")
    .file("a/node_modules/x/package.json", "{")
    .file(
      "a/node_modules/@scope/y/package.json",
      Buffer.from('\uFEFF{"name":"@scope/y","version":"2.0.0"}'),
    )
    .file("a/node_modules/z/package.json", '{"name":["z"],"version":7}')
    .file("a/node_modules/n/package.json", "null")
    .symlink("lib", "lib")
    .file("fake", Buffer.alloc(600_000, "\x7fELF\x02\x01", "latin1"), { mode: 0o755 });
  const list = await listPackages(bad);
  expect(names(list)).toEqual(["npm @scope/y 2.0.0"]);
  const unread = list.unread.join("\n");
  expect(unread).toMatch(/^a\/node_modules\/x\/package\.json \(/m);
  expect(unread).toMatch(/^var\/lib\/rpm\/rpmdb\.sqlite \(/m);
  expect(unread).toMatch(/^usr\/share\/rpm\/rpmdb\.sqlite \(/m);
  expect(unread).toMatch(/^var\/lib\/rpm\/Packages \(a format/m);
});

test("package URLs are written as scanners expect them", () => {
  const url = (kind: "deb" | "rpm" | "npm" | "golang", name: string, version: string, on = "") =>
    packageUrl({ kind, name, version, architecture: on === "" ? "" : "amd64" }, on);
  expect(url("deb", "g++-12", "1:12.2.0-14+x", "debian-12")).toBe(
    "pkg:deb/debian/g%2B%2B-12@1:12.2.0-14%2Bx?arch=amd64&distro=debian-12",
  );
  expect(url("rpm", "bash", "2:5.2-1.fc40", "fedora-40")).toBe(
    "pkg:rpm/fedora/bash@5.2-1.fc40?arch=amd64&distro=fedora-40&epoch=2",
  );
  expect(url("npm", "@scope/y", "2.0.0")).toBe("pkg:npm/%40scope/y@2.0.0");
  expect(url("golang", "github.com/a/b/v2", "v2.1.0")).toBe("pkg:golang/github.com/a/b/v2@v2.1.0");
});

test("the SPDX document says what it is about and what it lacks", () => {
  const packages = [
    {
      kind: "deb",
      name: "bash",
      version: "5",
      architecture: "amd64",
      source: { name: "sh", version: "4" },
    },
  ] as const;
  const document = spdxDocument(
    { distribution: "debian-12", packages, unread: ["some/file (damaged)"] },
    {
      artifact_id: "rfs-1",
      digest: `sha256:${"a".repeat(64)}`,
      source_image_ref: "docker.io/library/debian:12",
      source_image_digest: `sha256:${"b".repeat(64)}`,
      created_at: "2026-01-02T03:04:05.678Z",
    },
  );
  expect(document).toMatchObject({
    spdxVersion: "SPDX-2.3",
    comment: "Not listed: some/file (damaged)",
    creationInfo: { created: "2026-01-02T03:04:05Z" },
    packages: [
      { SPDXID: "SPDXRef-rootfs" },
      { name: "bash", sourceInfo: "built package from: sh 4" },
      { name: "debian", versionInfo: "12", primaryPackagePurpose: "OPERATING-SYSTEM" },
    ],
    relationships: [
      { relationshipType: "DESCRIBES", relatedSpdxElement: "SPDXRef-rootfs" },
      { spdxElementId: "SPDXRef-rootfs", relatedSpdxElement: "SPDXRef-Package-1" },
      { spdxElementId: "SPDXRef-rootfs", relatedSpdxElement: "SPDXRef-OperatingSystem-1" },
      { spdxElementId: "SPDXRef-OperatingSystem-1", relatedSpdxElement: "SPDXRef-Package-1" },
    ],
  });
});
