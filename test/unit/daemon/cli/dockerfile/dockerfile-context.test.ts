/** The files that a build sends. */
import { execFileSync } from "node:child_process";
import {
  mkdirSync,
  mkdtempSync,
  rmSync,
  symlinkSync,
  truncateSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { Upload } from "../../../../../src/daemon/cli/dockerfile/archive.ts";
import { prepareBuild } from "../../../../../src/daemon/cli/dockerfile/prepare.ts";
import { translateDockerfile } from "../../../../../src/daemon/cli/dockerfile/translate.ts";
import type { AppError } from "../../../../../src/domain/index.ts";

let dir: string;
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "tc-context-"));
});
afterEach(() => rmSync(dir, { recursive: true }));

const write = (files: Record<string, string | Buffer>) => {
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(join(dir, dirname(name)), { recursive: true });
    writeFileSync(join(dir, name), content);
  }
};

async function prepare(steps: string, dockerfile = join(dir, "Dockerfile")) {
  const plan = translateDockerfile(`FROM scratch\n${steps}`, {
    file: "Dockerfile",
    architecture: "amd64",
    buildArgs: new Map(),
  });
  return prepareBuild(plan, { dir, dockerfile, file: "Dockerfile" });
}

async function listing({ open }: Upload): Promise<string[]> {
  const parts: Uint8Array[] = [];
  for await (const part of open()) parts.push(part);
  const options = { input: Buffer.concat(parts), env: { ...process.env, LC_ALL: "C" } };
  return execFileSync("tar", ["-t"], options).toString().trim().split("\n");
}

/** Returns the copy step, and the names in its archive. */
async function copy(steps: string) {
  const { stages, uploads } = await prepare(steps);
  const found = (stages[0]?.steps ?? []).flatMap((step) => (step.type === "copy" ? [step] : []));
  return Promise.all(
    found.map(async ({ upload = "", sources, to }) => {
      const names = await listing(uploads.get(upload) as Upload);
      return `${names.join(" ")} | ${sources.join()} -> ${to}`;
    }),
  );
}

test("a file keeps its name or gets that of the target, and folders give their content", async () => {
  write({ "a.txt": "a", "src/x/b.js": "b", "src/c.js": "c", "src/[id].js": "d" });
  symlinkSync("src/c.js", join(dir, "link"));
  symlinkSync("c.js", join(dir, "src/inner"));
  expect(await copy("COPY a.txt /b.txt")).toEqual(["a.txt | a.txt -> /b.txt"]);
  expect(await copy("COPY src /app")).toEqual(["[id].js c.js inner x/ x/b.js | . -> /app/"]);
  expect(await copy("COPY a.txt src /app/")).toEqual([
    "[id].js a.txt c.js inner x/ x/b.js | . -> /app/",
  ]);
  expect(await copy("COPY src/?.js link ./")).toEqual(["c.js link | . -> ./"]);
  expect(await copy("COPY src/[id].js /x")).toEqual(["[id].js | [[]id].js -> /x"]);
  expect(await copy("COPY --parents ./src/./x/b.js a.txt /p/")).toEqual([
    "a.txt x/ x/b.js | . -> /p/",
  ]);
  expect(await copy("COPY --exclude=*.js --exclude=x src /app")).toEqual(["inner | . -> /app/"]);
  expect(await copy("VOLUME /data")).toEqual([" | . -> /data/"]);
});

test("equal files have equal hashes, and a change is sent only where it is copied", async () => {
  write({ "package.json": "{}", "src/a.js": "1" });
  const steps = "COPY package.json /\nCOPY src /src";
  const hashes = async () => [...(await prepare(steps)).uploads.keys()];
  const before = await hashes();
  utimesSync(join(dir, "src/a.js"), 1, 1);
  write({ "other.txt": "not copied" });
  expect(await hashes()).toEqual(before);
  write({ "src/a.js": "2" });
  const after = await hashes();
  expect([after[0] === before[0], after[1] === before[1]]).toEqual([true, false]);
});

test("ADD unpacks archives whatever their name is, and copies other files", async () => {
  write({ "in/a/b.txt": "b", "data.gz": execFileSync("gzip", ["-c"], { input: "no archive" }) });
  execFileSync("tar", ["-czf", join(dir, "release"), "-C", join(dir, "in"), "a"]);
  const { stages } = await prepare("ADD release data.gz /opt");
  expect(stages[0]?.steps).toMatchObject([
    { keep_owner: true, sources: ["."], to: "/opt/" },
    { owner: "0:0", sources: ["."], to: "/opt/" },
  ]);
  const [kept] = (await prepare("COPY release /opt")).stages[0]?.steps ?? [];
  expect(kept).toMatchObject({ owner: "0:0", sources: ["release"], to: "/opt" });
});

const PATTERNS = "# large\r\nnode_modules\r\n**/*.log\r\n!keep.log\r\n";

test.each([
  ["UTF-8", Buffer.from(PATTERNS)],
  ["a byte-order mark", Buffer.from(`\ufeff${PATTERNS}`)],
  ["UTF-16", Buffer.from(`\ufeff${PATTERNS}`, "utf16le")],
])("the ignore file is read in %s", async (_name, bytes) => {
  write({ ".dockerignore": bytes, "node_modules/x/y": "", "a.log": "", "keep.log": "", b: "" });
  expect(await copy("COPY . /")).toEqual([".dockerignore b keep.log | . -> /"]);
  write({ "Dockerfile.dockerignore": "*\n!b" });
  expect(await copy("COPY . /")).toEqual(["b | . -> /"]);
});

test("everything that is missing is reported at once, by line", async () => {
  write({ ".dockerignore": "secret", secret: "", b: "" });
  symlinkSync("/etc/passwd", join(dir, "out"));
  const steps = "COPY a* /\nCOPY ../x /\nCOPY b secret /\nCOPY out /\nCOPY b /";
  const error = (await prepare(steps).catch((one: unknown) => one)) as AppError;
  expect(error.meta["problems"]).toEqual([
    `Dockerfile:2: there is no a* in ${dir}`,
    `Dockerfile:3: ../x leads out of the folder that is built: ${dir}`,
    "Dockerfile:4: secret is left out by .dockerignore",
    `Dockerfile:5: out is a link that leads out of ${dir}`,
  ]);
});

test("a hint names large folders that builds seldom need", async () => {
  write({ "web/node_modules/x/big": "", a: "" });
  truncateSync(join(dir, "web/node_modules/x/big"), 101 * 1024 ** 2);
  const { hints } = await prepare("COPY . /");
  expect(hints).toEqual([expect.stringMatching(/^101 MiB .* node_modules to .dockerignore$/)]);
  expect((await prepare("COPY a /")).hints).toEqual([]);
});
