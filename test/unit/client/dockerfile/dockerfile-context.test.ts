/** The files that a build sends. */
import { execFileSync } from "node:child_process";
import {
  linkSync,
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
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import type { Upload } from "../../../../src/client/dockerfile/archive.ts";
import { prepareBuild } from "../../../../src/client/dockerfile/prepare.ts";
import { translateDockerfile } from "../../../../src/client/dockerfile/translate.ts";
import { readFileTime, type AppError, type CopyStep } from "../../../../src/domain/index.ts";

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

async function readUpload(upload: Upload | undefined): Promise<Buffer> {
  const parts: Uint8Array[] = [];
  for await (const part of upload?.open() ?? []) parts.push(part);
  return Buffer.concat(parts);
}

async function listing(upload: Upload | undefined, flag = "-t"): Promise<string[]> {
  const options = { input: await readUpload(upload), env: { ...process.env, LC_ALL: "C" } };
  return execFileSync("tar", [flag], options).toString().trim().split("\n");
}

/** Returns the copy step, and the names in its archive. */
async function copy(steps: string) {
  const { stages, uploads } = await prepare(steps);
  const found = (stages[0]?.steps ?? []).flatMap((step) => (step.type === "copy" ? [step] : []));
  return Promise.all(
    found.map(async ({ upload = "", sources, to }) => {
      const names = await listing(uploads.get(upload));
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
    "a.txt [id].js c.js inner x/ x/b.js | . -> /app/",
  ]);
  expect(await copy("COPY src/?.js link ./")).toEqual(["c.js link | . -> ./"]);
  expect(await copy("COPY src/[id].js /x")).toEqual(["[id].js | [[]id].js -> /x"]);
  expect(await copy("COPY --parents ./src/./x/b.js a.txt /p/")).toEqual([
    "x/ x/b.js a.txt | . -> /p/",
  ]);
  expect(await copy("COPY --exclude=*.js --exclude=x src /app")).toEqual(["inner | . -> /app/"]);
  expect(await copy("VOLUME /data")).toEqual([" | . -> /data/"]);
});

test("equal files have equal hashes, and a change is sent only where it is copied", async () => {
  write({ "package.json": "{}", "src/a.js": "1" });
  const steps = "COPY package.json /\nCOPY src /src";
  const hashes = async () =>
    ((await prepare(steps)).stages[0]?.steps as CopyStep[]).map(({ upload }) => upload);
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

describe("with an exception in the ignore file", () => {
  beforeEach(() => {
    const files = ["prod.env", "sample.env", "keys/id", "docs/secret", "docs/public/a"];
    write(Object.fromEntries(files.map((name) => [name, name])));
    write({ ".dockerignore": "*.env\nkeys\ndocs\n!sample.env\n!docs/public\n" });
    symlinkSync("prod.env", join(dir, "link"));
    symlinkSync("keys", join(dir, "folder"));
  });

  test.each([
    ["COPY *.env /", "sample.env | sample.env -> /"],
    ["ADD *.env /", "sample.env | sample.env -> /"],
    ["COPY docs /", "public/ public/a | . -> /"],
    ["COPY */* l* /", "a | . -> /"],
    ["COPY --parents **/*[dt] docs/*/a /", "docs/ docs/public/ docs/public/a | . -> /"],
    ["COPY . /", ".dockerignore docs/ docs/public/ docs/public/a folder link sample.env | . -> /"],
  ])("%s copies no ignored file", async (step, copied) => {
    expect(await copy(step)).toEqual([copied]);
  });

  test.each([
    ...["prod.env", "keys", "keys/id", "docs/secret", "link", "folder/id"].map(
      (one) => `COPY ${one} /`,
    ),
    "ADD prod.env /",
    "RUN --mount=source=prod.env,target=/a true",
  ])("%s is refused", async (step) => {
    await expect(prepare(step)).rejects.toThrow("is left out by .dockerignore");
  });
});

test("a pattern without a match copies nothing, and is noted", async () => {
  write({ a: "" });
  expect(await copy("COPY a lock* /app/\nCOPY none/* /app/")).toEqual(["a | a -> /app/"]);
  const { notes } = await prepare("COPY lock* /");
  expect(notes).toEqual(["Dockerfile:2: lock* matches no file, so nothing is copied for it"]);
});

test("with --parents, ** matches any number of folders", async () => {
  write({ "src/a.json": "", "src/x/b.json": "", "src/x/y/c.json": "", "src/z/d.txt": "" });
  expect(await copy("COPY --parents src/./**/*.json /got/")).toEqual([
    "a.json x/ x/b.json x/y/ x/y/c.json | . -> /got/",
  ]);
});

test("links are followed inside the folder, as if it were the root", async () => {
  write({ "v2/conf": "" });
  symlinkSync("/v2", join(dir, "absolute"));
  symlinkSync("../../../v2/conf", join(dir, "v2/up"));
  symlinkSync("loop", join(dir, "loop"));
  expect(await copy("COPY absolute/conf absolute/up /a/")).toEqual(["conf up | . -> /a/"]);
  await expect(prepare("COPY loop /")).rejects.toThrow("Dockerfile:2: loop is a loop of links");
});

test("times, hard links and names that are not UTF-8 are kept", async () => {
  write({ "in/a": "a" });
  linkSync(join(dir, "in/a"), join(dir, "in/b"));
  utimesSync(join(dir, "in/a"), 1, 1_600_000_000);
  writeFileSync(Buffer.from(join(dir, "in/\xff"), "latin1"), "");
  const { stages, uploads } = await prepare("COPY in <<END /\nEND");
  const [{ upload = "", times = "" }] = stages[0]?.steps as [CopyStep];
  const lines = await listing(uploads.get(upload), "-tv");
  expect(lines.map((line) => line.replace(/^.*:\d\d /, ""))).toEqual([
    "a",
    "b link to a",
    "\\377",
    "END",
  ]);
  const bytes = await readUpload(uploads.get(times));
  expect([0, 3].map((index) => readFileTime(bytes, index))).toEqual([1_600_000_000, undefined]);
});

test("everything that is missing is reported at once, by line", async () => {
  write({ ".dockerignore": "secret", secret: "", b: "" });
  symlinkSync("/etc/passwd", join(dir, "out"));
  const steps = "COPY a /\nCOPY ../x /\nCOPY b secret /\nCOPY out /\nCOPY b /";
  const error = (await prepare(steps).catch((one: unknown) => one)) as AppError;
  expect(error.meta["problems"]).toEqual([
    `Dockerfile:2: there is no a in ${dir}`,
    `Dockerfile:3: ../x leads out of the folder that is built: ${dir}`,
    "Dockerfile:4: secret is left out by .dockerignore",
    `Dockerfile:5: out is a link to /etc/passwd, which is not in ${dir}`,
  ]);
});

test("a hint names large folders that builds seldom need", async () => {
  write({ "web/node_modules/x/big": "", a: "" });
  truncateSync(join(dir, "web/node_modules/x/big"), 101 * 1024 ** 2);
  const { hints } = await prepare("COPY . /");
  expect(hints).toEqual([expect.stringMatching(/^101 MiB .* node_modules to .dockerignore$/)]);
  expect((await prepare("COPY a /")).hints).toEqual([]);
});
