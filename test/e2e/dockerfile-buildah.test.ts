/**
 * Builds each Dockerfile with this product and with buildah, and compares the results: files,
 * owners, modes, times, links and environment. `DOCKERFILE_SEEDS=4,5` selects other generated
 * Dockerfiles, and `BUILDAH` another program. docs/use/building.md lists known differences.
 */
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, it } from "vitest";
import { makeBaseImage } from "../support/base-images.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { generateDockerfile, writeContext } from "../support/dockerfile-generator.ts";
import { inSandbox } from "../support/dockerfiles.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { guestAssets } from "../support/guest.ts";

const BUILDAH = process.env["BUILDAH"] ?? "buildah";
const SEEDS = (process.env["DOCKERFILE_SEEDS"] ?? "1").split(",");

let dir: string;
let base: string;
let daemon: TestDaemon;

beforeAll(async () => {
  await guestAssets();
  // buildah names an image after its path, which must have no capitals.
  dir = join(tmpdir(), `tc-buildah-${randomUUID()}`);
  base = await makeBaseImage(dir, "busybox");
  writeContext(join(dir, "context"));
  daemon = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  await daemon.start();
});
afterAll(async () => {
  await daemon.remove();
  rmSync(dir, { recursive: true, force: true });
});

async function buildah(...args: string[]): Promise<string> {
  const storage = ["--root", join(dir, "root"), "--runroot", join(dir, "run")];
  const all = [...storage, "--storage-driver", "vfs", ...args];
  const env = { PATH: process.env["PATH"], HOME: dir, TMPDIR: dir };
  return (await promisify(execFile)(BUILDAH, all, { env })).stdout.trim();
}

/** Both runtimes mount or create the pruned paths, and set the two variables. */
const DESCRIBE = `
echo "process $(id -u):$(id -g) in $(pwd)"
env | grep -Ev '^(HOSTNAME|SHLVL|PWD)=' | sed 's/^/variable /'
each() {
  find / -mindepth 1 \\( -path /proc -o -path /sys -o -path /dev -o -path /run -o -path /etc/hosts \\
    -o -path /etc/hostname -o -path /etc/resolv.conf -o -path /etc/machine-id \\) -prune -o "$@" {} +
}
each -type d -exec stat -c 'folder %n %u:%g %a'
each -type l -exec stat -c 'link %N %u:%g'
each -type f -exec stat -c 'file %n %u:%g %a names %h time %Y'
each -type f ! -name busybox -exec md5sum
`;
/** Files of the context are older. Newer ones have the time of their build. */
const BUILD_TIME = 1_600_000_000;

/** Differences that docs/use/building.md lists: the text to remove from both descriptions. */
const KNOWN_DIFFERENCES = [
  /^(folder|find:) \/lost\+found.*/,
  // buildah keeps the folders above a mount.
  /^folder \/root\/\.cache .*/,
  // buildah drops the setuid bit.
  /(?<=^file .* )4(?=750 names)/,
  // buildah makes an ignored folder with included content anew.
  /(?<=^folder .*\/private) .*/,
  // buildah separates hard links that are sources of their own.
  /(?<=^file \/out\/copies\/.*) names \d/,
];

const withoutKnown = (line: string): string =>
  KNOWN_DIFFERENCES.reduce((rest, known) => rest.replace(known, ""), line);

const toLines = (text: string): string[] =>
  text
    .trim()
    .split("\n")
    .map((line) =>
      line.replace(/ time (\d+)$/, (all, time) => (Number(time) > BUILD_TIME ? "" : all)),
    )
    .map(withoutKnown)
    .filter((line) => line !== "")
    .sort();

async function withBuildah(file: string, name: string): Promise<string[]> {
  const flags = ["--isolation", "chroot"];
  await buildah(
    "build",
    ...flags,
    "--format",
    "docker",
    "-f",
    file,
    "-t",
    name,
    join(dir, "context"),
  );
  const container = await buildah("from", "--pull-never", name);
  return toLines(await buildah("run", ...flags, container, "--", "/bin/sh", "-c", DESCRIBE));
}

async function withDaemon(file: string, name: string): Promise<string[]> {
  const flags = ["--memory", "128", "--writable-layer-size", "64m", "--name", name, "--idle"];
  const done = await daemon.cli(["tpl", "build", join(dir, "context"), "-f", file, ...flags]);
  expect(done.code, done.stderr).toBe(0);
  return toLines(await inSandbox(daemon, name, DESCRIBE));
}

async function compare(name: string, text: string): Promise<void> {
  const file = join(dir, `${name}.Dockerfile`);
  writeFileSync(file, text);
  const theirs = await withBuildah(file, name);
  const ours = await withDaemon(file, name);
  expect(ours).toContainEqual(expect.stringMatching(/^file \/out\//));
  const differences = {
    onlyHere: ours.filter((line) => !theirs.includes(line)),
    onlyBuildah: theirs.filter((line) => !ours.includes(line)),
  };
  expect(differences, text).toEqual({ onlyHere: [], onlyBuildah: [] });
}

const TYPICAL = {
  service: `FROM BASE AS common
ARG NAME=web
ENV PATH=/out/bin:$PATH HOME_DIR=/out/$NAME
SHELL ["/bin/sh", "-ec"]
ONBUILD COPY top.txt /out/triggered/
FROM common
WORKDIR $HOME_DIR
COPY *.txt missing* *.env ./
RUN --mount=type=cache,target=/root/.cache/tool --mount=type=bind,source=one,target=/in \\
    cat /in/a.txt > built && touch /root/.cache/tool/kept
COPY --chown=app . source
COPY ["with blank.txt", "/out/with blank/"]
EXPOSE 80
USER app
`,
  flattened: `FROM BASE AS full
RUN mkdir -p /out/flip /out/swap/old && touch /out/sub && ln -s /out/target /out/through
ADD packed.tar.gz /out/
COPY top.txt /out/target
COPY --from=BASE /etc/passwd /out/users
FROM scratch
COPY --from=full / /
COPY --from=full /out/hard /out/sub/up /out/copies/
ENV PATH=/bin
WORKDIR /out
`,
};

it.each(Object.entries(TYPICAL))("the Dockerfile %s builds as with buildah", (name, text) =>
  compare(name, text.replaceAll("BASE", base)),
);

it.each(SEEDS)("the generated Dockerfile %s builds as with buildah", async (seed) => {
  const [major = 0, minor = 0] = (/\d+\.\d+/.exec(await buildah("--version"))?.[0] ?? "")
    .split(".")
    .map(Number);
  const options = { base, instructions: 12, hasNewFlags: major > 1 || minor >= 40 };
  await compare(`seed-${seed}`, generateDockerfile(seed, options));
});
