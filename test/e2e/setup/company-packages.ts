/** An image with package managers, and a package for each of them on the test's servers. */
import { mkdirSync, readFileSync, readdirSync, realpathSync, writeFileSync } from "node:fs";
import { createHash } from "node:crypto";
import { dirname, join } from "node:path";
import { execa } from "execa";
import { assembleClientsImage } from "../../../scripts/lib/clients-image.mjs";
import { assembleOciLayout } from "../../../scripts/lib/oci-layout.mjs";
import { findPrograms } from "../../../scripts/lib/tools.mjs";
import { unpackPackages } from "../../../scripts/lib/unpacked-packages.mjs";
import type { SecretServer } from "../../support/secret-server.ts";

const NPM = "node /npm/bin/npm-cli.js --no-audit --no-fund --no-update-notifier";
export const PIP = "python3 /pip.whl/pip --disable-pip-version-check";
export const toAptSource = (scheme: string) =>
  `deb [trusted=yes] ${scheme}://deb.example.test/debian /`;
export const installWithApt = (scheme: string) =>
  `echo '${toAptSource(scheme)}' >/etc/apt/sources.list; mkdir -p /var/cache/apt/archives/partial
  apt-get -qq -oAcquire::Languages=none update && apt-get -qq install hello && cat /hello-apt`;
export const NPM_INSTALL = `mkdir /app; cd /app
  ${NPM} --registry https://npm.example.test/npm install hello && node node_modules/hello`;

export const pack = async (...args: string[]) =>
  (await execa("tar", ["-c", ...args], { encoding: "buffer", maxBuffer: 2 ** 30 })).stdout;

/** Adds the host's npm to Debian's clients, and the pip of their release, and the given tar archives. */
export async function assembleManagersImage(dir: string, ...added: Uint8Array[]): Promise<void> {
  const blobs = join((await assembleClientsImage()).replace("oci:", ""), "blobs/sha256");
  const [base] = readdirSync(blobs)
    .map((name) => readFileSync(join(blobs, name)))
    .sort((a, b) => b.length - a.length);
  const npm = dirname(dirname(realpathSync(findPrograms("npm")[0]!)));
  const wheels = `${unpackPackages(["python3-pip-whl"], { suite: "trixie" })}/usr/share/python-wheels`;
  const wheel = readdirSync(wheels).find((name) => name.startsWith("pip-"))!;
  await assembleOciLayout(dir, {
    config: { Cmd: ["sleep", "infinity"] },
    layers: [
      { tar: base!, compression: "none" },
      { tar: await pack("-h", "-C", dirname(npm), "npm"), compression: "none" },
      { entries: [{ path: "pip.whl", type: "file", sourceFile: join(wheels, wheel) }] },
      ...added.map((tar) => ({ tar, compression: "none" as const })),
    ],
  });
}

/** Serves `hello` for apt at /debian, for npm at /npm, and for pip at /simple, and a branch for git. */
export async function servePackages({ handlers }: SecretServer, dir: string): Promise<void> {
  const serve = (path: string, body: string | Uint8Array, type = "application/octet-stream") =>
    handlers.set(path, (_request, response) =>
      response.writeHead(200, { "content-type": type }).end(body),
    );
  const write = (path: string, text: string) => {
    mkdirSync(dirname(join(dir, path)), { recursive: true });
    writeFileSync(join(dir, path), text);
  };
  const control = "Package: hello\nVersion: 1\nArchitecture: all\nMaintainer: m\nDescription: d\n";
  write("deb/DEBIAN/control", control);
  write("deb/hello-apt", "hello from apt\n");
  await execa("dpkg-deb", ["--build", "deb", "hello.deb"], { cwd: dir });
  const deb = readFileSync(join(dir, "hello.deb"));
  const sum = createHash("sha256").update(deb).digest("hex");
  serve("/debian/hello.deb", deb);
  serve("/debian/Packages", `${control}Filename: hello.deb\nSize: ${deb.length}\nSHA256: ${sum}\n`);
  const compressed = ["xz", "bz2", "lzma", "gz", "lz4", "zst"].map((one) => `Packages.${one}`);
  for (const name of ["InRelease", "Release", "Release.gpg", ...compressed])
    handlers.set(`/debian/${name}`, (_request, response) => response.writeHead(404).end());

  const manifest = { name: "hello", version: "1.0.0" };
  write("package/package.json", JSON.stringify(manifest));
  write("package/index.js", 'console.log("hello from npm");');
  serve("/npm/hello.tgz", await pack("-z", "-C", dir, "package"));
  const dist = { tarball: "https://npm.example.test/npm/hello.tgz" };
  const versions = { "1.0.0": { ...manifest, dist } };
  serve("/npm/hello", JSON.stringify({ name: "hello", versions }), "application/json");

  serve("/simple/hello/", '<a href="/hello-1.2.3-py3-none-any.whl">hello</a>', "text/html");
  serve("/repository/info/refs?service=git-upload-pack", `${"1".repeat(40)}\trefs/heads/main\n`);
  serve("/repository/HEAD", "ref: refs/heads/main\n");
}
