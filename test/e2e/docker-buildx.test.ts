/** The real buildx against `docker-api`. */
import { randomBytes } from "node:crypto";
import {
  chmodSync,
  linkSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { execa } from "execa";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { BUILDX } from "../../scripts/lib/tools.mjs";
import { buildExecutable } from "../support/build.ts";
import { waitFor } from "../support/daemon.ts";
import { BOX, CURRENT_CLIENTS, DockerUser } from "../support/docker.ts";
import { daemon, useDockerNode } from "./setup/docker-node.ts";

const user = new DockerUser();
const { dir, attempt, docker, expectFailure } = user;
user.program = join(CURRENT_CLIENTS, "docker");

function write(files: Record<string, string | Buffer>): void {
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(dir, name)), { recursive: true });
    writeFileSync(join(dir, name), content);
  }
}

/** Root ignores the modes of files, so it becomes an ordinary user who owns the same files. */
function runUnprivileged(command: string[], env: Record<string, string> = {}) {
  const prefix = ["unshare", "--map-user=1000", "--map-group=1000"];
  const [program = "", ...args] = [...(process.getuid?.() === 0 ? prefix : []), ...command];
  return execa(program, args, { cwd: dir, env: { ...user.env, ...env }, reject: false });
}

function setMode(name: string, mode: number): void {
  chmodSync(join(dir, name), mode);
  onTestFinished(() => chmodSync(join(dir, name), 0o755));
}

useDockerNode(user);
beforeAll(async () => {
  mkdirSync(join(dir, "cli-plugins"));
  symlinkSync(join(BUILDX.dir, "bin/docker-buildx"), join(dir, "cli-plugins/docker-buildx"));
  // Any other driver would pull BuildKit's image.
  expect(await docker("buildx inspect")).toMatch(/^Driver: +docker$/m);
});

test("builds a folder with arguments, and gives the image of the classic builder", async () => {
  write({
    "app/Dockerfile": `FROM ${BOX} AS wanted\nARG WORD\nCOPY . /app\nRUN echo said $WORD | busybox tee /word\nFROM wanted\nRUN exit 1\n`,
    "app/.dockerignore": "\ufeff# a comment\r\n/left out/\r\n*.log\r\n! ./kept.log\r\n",
    "app/left out/a": "a",
    "app/lost.log": "a",
    "app/kept.log": "",
    "app/größe/large": randomBytes(3_000_000),
    ...Object.fromEntries(Array.from({ length: 300 }, (_, at) => [`app/many/${at}`, String(at)])),
  });
  chmodSync(join(dir, "app/größe/large"), 0o4750);
  utimesSync(join(dir, "app/größe/large"), 1_600_000_001, 1_600_000_001);
  linkSync(join(dir, "app/many/7"), join(dir, "app/same"));
  symlinkSync("/word", join(dir, "app/link"));
  const options = "--build-arg WORD=hello --label kind=test --target wanted app";
  expect(
    await attempt(`buildx build --load -t app:1 -t app:2 --iidfile id ${options}`),
  ).toMatchObject({ exitCode: 0, stderr: expect.stringContaining("said hello") });
  const id = readFileSync(join(dir, "id"), "utf8");
  expect(await docker("image inspect -f {{.Id}},{{.Config.Labels.kind}} app:2")).toBe(`${id},test`);
  expect(
    await docker("run --rm -w /app app:1 sh -c", "echo *; stat -c %a:%s:%Y g*/*; cat link same"),
  ).toBe("Dockerfile größe kept.log link many same\n4750:3000000:1600000001\nsaid hello\n7");
  expect(await docker(`build -q ${options}`)).toBe(id);
});

test("fetches only what the steps use, so other folders may be unreadable", async () => {
  const trigger = `FROM ${BOX}\nONBUILD COPY inherited /app/`;
  expect(await attempt("build -t parent -", [], trigger)).toMatchObject({ exitCode: 0 });
  const names =
    "inherited mounted lib/a/b/c.txt src/a src/lost data/seed conf/a.json conf/lost.json";
  write({
    "part/Dockerfile": `FROM ${BOX} AS unused
COPY pgdata /
FROM parent
ARG FOLDER=src
COPY conf/*.json conf/none* /data/../data/seed /app/
COPY $FOLDER/ /app/src
COPY --parents lib/./**/*.txt /app/
RUN --mount=source=mounted,target=/mounted cat /mounted >/app/mounted`,
    "part/bare": `FROM ${BOX}\nVOLUME /data`,
    "part/.dockerignore": "**/lost*",
    "part/pgdata/a": "secret",
    "part/data/pgdata/a": "secret",
    ...Object.fromEntries(names.split(" ").map((name) => [`part/${name}`, name])),
  });
  linkSync(join(dir, "part/pgdata/a"), join(dir, "part/src/same"));
  symlinkSync("../pgdata", join(dir, "part/src/link"));
  const id = await docker("build -q part");
  for (const name of ["part/pgdata", "part/data/pgdata"]) setMode(name, 0);
  const build = (...args: string[]) =>
    runUnprivileged([user.program, "buildx", "build", "-q", ...args, "part"]);
  expect(await build()).toMatchObject({ stdout: id, stderr: "" });
  expect(await docker(`run --rm -w /app ${id} sh -c`, "echo * src/* a/*/*")).toBe(
    "a a.json inherited mounted seed src src/a src/link src/same a/b/c.txt",
  );
  expect(await build("-f", "part/bare")).toMatchObject({ exitCode: 0 });
  expect((await build("--target", "unused")).stderr).toContain("permission denied");
});

test.each(["link", "link/a", "lib/*/link", "lib/one/l*", "[id] !a gr?*e *.json"])(
  "with links or wildcards, COPY %s gives the image of the classic builder",
  async (source) => {
    rmSync(join(dir, "linked"), { recursive: true, force: true });
    write({
      "linked/Dockerfile": `FROM ${BOX}\nCOPY ${source} /app/`,
      "linked/[id]/a": "a",
      "linked/lib/one/b": "b",
      "linked/!a": "c",
      "linked/größe": "d",
      "linked/a.json": "e",
    });
    symlinkSync("[id]", join(dir, "linked/link"));
    symlinkSync("/link", join(dir, "linked/lib/one/link"));
    const id = await docker("buildx build -q linked");
    expect(await docker("build -q linked")).toBe(id);
  },
);

test("takes an archive on its input, and named contexts", async () => {
  write({
    "packed/Dockerfile": "FROM base\nCOPY one /\nCOPY --from=extra two /\n",
    "packed/one": "1",
    "extra/two": "2",
  });
  const { stdout: archive } = await execa("tar", ["-cC", join(dir, "packed"), "."]);
  const contexts = `--build-context base=docker-image://${BOX} --build-context extra=extra`;
  const { stdout, stderr } = await attempt(`buildx build -q ${contexts} -`, [], archive);
  expect(stdout, stderr).toMatch(/^sha256:/);
  expect(await docker(`run --rm ${stdout} cat /one /two`)).toBe("12");
});

test("bake builds two targets that share a folder", async () => {
  const toTarget = (name: string) => ({ context: "baked", args: { NAME: name }, tags: [name] });
  write({
    "baked/Dockerfile": `FROM ${BOX}\nARG NAME\nLABEL name=$NAME\n`,
    "docker-bake.json": JSON.stringify({ target: { aa: toTarget("aa"), bb: toTarget("bb") } }),
  });
  await docker("buildx bake aa bb");
  expect(await docker("image inspect -f {{.Config.Labels.name}} aa bb")).toBe("aa\nbb");
});

test("reports a failed step, and refuses by name what the builder lacks", async () => {
  expect(await attempt("buildx build -", [], `FROM ${BOX}\nRUN exit 7`)).toMatchObject({
    exitCode: 1,
    stderr: expect.stringContaining("non-zero code: 7"),
  });
  write({ "plain/Dockerfile": `FROM ${BOX} AS first` });
  await expectFailure("buildx build -o type=tar,dest=out plain", 1, "an output other than --load");
  await expectFailure("buildx build --build-context first=plain plain", 1, "the stage first");
  await expectFailure("buildx build -f plain/missing plain", 1, "Cannot locate");
  await docker("builder prune -f");
});

test("a docker-api without privileges removes its copy of a read-only context", async () => {
  write({ "fixed/Dockerfile": `FROM ${BOX}\nCOPY . /`, "fixed/größe/inner/a": "a", "kept/a": "a" });
  symlinkSync(join(dir, "kept"), join(dir, "fixed/link"));
  for (const name of ["fixed/größe/inner", "fixed/größe", "kept"]) setMode(name, 0o555);
  const [TMPDIR, socket] = [join(dir, "scratch"), join(dir, "second.sock")];
  mkdirSync(TMPDIR);
  const options = `--server ${daemon.url} --token ${user.token} docker-api --memory 160m --socket`;
  const command = [process.execPath, await buildExecutable(), ...options.split(" "), socket];
  const api = runUnprivileged(command, { TMPDIR });
  onTestFinished(async () => {
    api.kill();
    await api;
  });
  const host = `-H unix://${socket}`;
  await waitFor("docker-api", async () => (await attempt(`${host} version`)).exitCode === 0);
  for (const builder of ["build", "buildx build"]) {
    await docker(`${host} ${builder} fixed`);
    await waitFor(`the cleanup after ${builder}`, () => readdirSync(TMPDIR).length === 0);
  }
  expect(statSync(join(dir, "kept")).mode & 0o777).toBe(0o555);
});
