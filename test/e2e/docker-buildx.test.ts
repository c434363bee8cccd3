/** The real buildx against `docker-api`. */
import { randomBytes } from "node:crypto";
import {
  chmodSync,
  linkSync,
  mkdirSync,
  readFileSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { execa } from "execa";
import { beforeAll, expect, test } from "vitest";
import { BUILDX } from "../../scripts/lib/tools.mjs";
import { BOX, CURRENT_CLIENTS, DockerUser } from "../support/docker.ts";
import { useDockerNode } from "./setup/docker-node.ts";

const user = new DockerUser();
const { dir, attempt, docker, expectFailure } = user;
user.program = join(CURRENT_CLIENTS, "docker");

function write(files: Record<string, string | Buffer>): void {
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(dir, name)), { recursive: true });
    writeFileSync(join(dir, name), content);
  }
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
  await expectFailure("buildx build -o out plain", 1, "an output other than --load");
  await expectFailure("buildx build --network none plain", 1, "--network");
  await expectFailure("buildx build --build-context first=plain plain", 1, "the stage first");
  await expectFailure("buildx build -f plain/missing plain", 1, "Cannot locate");
  await docker("builder prune -f");
});
