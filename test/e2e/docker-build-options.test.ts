/** docker's options of a build, through buildx, the classic route and `templatecenter build`. */
import { randomBytes } from "node:crypto";
import {
  lstatSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { BUILDX } from "../../scripts/lib/tools.mjs";
import { CURRENT_CLIENTS } from "../support/docker.ts";
import { usePolicyNode } from "./setup/docker-policy.ts";

const { user, request, restartApi, takeConnections, toStep, writeDockerfile } =
  await usePolicyNode();
const { dir, docker, attempt, expectFailure } = user;
user.program = join(CURRENT_CLIENTS, "docker");

const write = (name: string, content: string | Buffer) => writeFileSync(join(dir, name), content);

beforeAll(() => {
  mkdirSync(join(dir, "cli-plugins"));
  symlinkSync(join(BUILDX.dir, "bin/docker-buildx"), join(dir, "cli-plugins/docker-buildx"));
});

const OPTIONS =
  "--network none --add-host b.test:host-gateway --add-host a.test:127.0.0.9 --ulimit nofile=300:400 --ulimit core=0";
const REPORT = "echo limits $(ulimit -Sn) $(ulimit -Hn) hosts $(busybox grep test /etc/hosts) end";
const WITH_OPTIONS = "limits 300 400 hosts 127.0.0.9 a.test 10.0.2.2 b.test end";
const WITHOUT_OPTIONS = "limits 1048576 1048576 hosts end";
const STEPS = ["COPY Dockerfile /", `RUN ${REPORT} | busybox tee /report; ${request("NONE", "/")}`];

test("the line for eval leaves buildx on, and a client without buildx builds too", async () => {
  const api = await user.start("docker-api --memory 160m --socket", join(dir, "second.sock"));
  await api.shows("export DOCKER_HOST=");
  api.child.kill();
  const line = (await api.ended).stdout.replace("second.sock", "docker.sock");
  writeDockerfile("ENV A=b");
  const build = (DOCKER_CONFIG: string, option: string) =>
    execa("/bin/sh", ["-c", `${line}\n"$0" build ${option} app`, user.program], {
      cwd: dir,
      env: { DOCKER_CONFIG, HOME: dir },
      extendEnv: false,
    });
  const { stdout: id } = await build(join(dir, "empty"), "-q");
  expect((await build(dir, "--progress=plain")).stderr).toContain(`writing image ${id}`);
});

test("steps get the network, hosts and limits, which neither the image nor the cache keeps", async () => {
  writeDockerfile(...STEPS);
  const id = await docker(`buildx build -q ${OPTIONS} app`);
  expect(takeConnections()).toBe(0);
  expect(await docker(`run --rm ${id} sh -c`, `cat /report; ${REPORT}`)).toBe(
    `${WITH_OPTIONS}\n${WITHOUT_OPTIONS}`,
  );
  expect(await docker(`build -q ${OPTIONS} app`)).toBe(id);
  expect((await attempt("buildx build --network host app")).stderr).toContain(WITHOUT_OPTIONS);
  expect(takeConnections()).toBe(1);
  expect(await docker("build --add-host c.test:::1 app")).toContain("hosts ::1 c.test end");
});

test("templatecenter build has these options, and no cached memory passes them on", async () => {
  writeDockerfile(...STEPS);
  const build = async (options: string) => {
    const line = `build --cpu 1000 --memory 160m --no-on-demand ${options}`;
    const { code, stdout, stderr } = await (await user.start(line, join(dir, "app"))).ended;
    expect(code, stderr).toBe(0);
    return stdout + stderr;
  };
  expect(await build(OPTIONS)).toContain(WITH_OPTIONS);
  expect(takeConnections()).toBe(0);
  expect(await build("--network host")).toContain(WITHOUT_OPTIONS);
  expect(takeConnections()).toBe(1);
});

test("a build is refused if a step would miss the client's secret or SSH agent", async () => {
  write("word", "example");
  const build = "buildx build -q --secret id=word,src=word";
  const refusal = "cannot take the secret word";
  for (const mount of ["id=word", "target=/run/word", "id=$NAME,env=WORD,required"]) {
    writeDockerfile("ARG NAME=word", `RUN --mount=type=secret,${mount} true`);
    await expectFailure(`${build} app`, 1, refusal);
  }
  write(
    "secret.yaml",
    "services: {app: {build: {context: app, secrets: [word]}}}\nsecrets: {word: {file: word}}",
  );
  await expectFailure("buildx bake -f secret.yaml", 1, refusal);
  writeDockerfile("ONBUILD RUN --mount=type=secret,id=word true");
  await docker(`${build} -t parent app`);
  writeDockerfile("FROM parent");
  await expectFailure(`${build} app`, 1, refusal);
  writeDockerfile("RUN --mount=type=ssh true");
  await expectFailure("buildx build app", 1, "type=ssh is not possible");
});

test.each([
  ["buildx build --check", "the option --check"],
  ["buildx build --call outline", "the option --call=outline"],
  ["buildx build -o type=local,dest=out,platform-split=true", "platform-split"],
  ["buildx build -o type=image,rewrite-timestamp=true", "rewrite-timestamp"],
  ["build --network private", "use default, host or none"],
  ["build --security-opt no-new-privileges", "securityopt"],
])("%s is refused by name", async (line, text) => {
  writeDockerfile();
  await expectFailure(`${line} app`, 1, text);
});

// compose passes its builds to bake, but refuses this buildx, which reports no version.
test("a service is built on another service's image, and fails with that service", async () => {
  writeDockerfile("ENV PART=common");
  write("app/own", "FROM base\nENV OWN=$PART-app");
  write(
    "linked.yaml",
    `services:
  common: {build: app}
  app: {image: linked, build: {context: app, dockerfile: own, additional_contexts: {base: "service:common"}}}`,
  );
  await docker("buildx bake -f linked.yaml app");
  expect(await docker("image inspect -f {{.Config.Env}} linked")).toContain("OWN=common-app");
  writeDockerfile("COPY missing /");
  await expectFailure("buildx bake -f linked.yaml", 1, "missing");
});

test("-o writes the files, without devices or setuid bits, and through no link", async () => {
  const [out, outside] = [join(dir, "out"), join(dir, "outside")];
  for (const folder of [out, outside]) mkdirSync(folder);
  symlinkSync(outside, join(out, "größe"));
  write("out/kept", "");
  writeDockerfile(
    "COPY large /größe/z",
    `RUN cd /größe; chmod 4750 z; touch -d @1600000001 z; ln z a; touch empty; mknod null c 1 3; ln -s ${outside} /link; ln -s bin /sbin`,
  );
  const large = randomBytes(12_000_000);
  write("app/large", large);
  await docker("buildx build -o out app");
  expect(readdirSync(out)).toEqual(["bin", "data", "größe", "kept", "link", "sbin"]);
  expect(readdirSync(join(out, "größe"))).toEqual(["a", "empty", "z"]);
  expect(readFileSync(join(out, "größe/z")).equals(large)).toBe(true);
  expect(lstatSync(join(out, "größe/z"))).toMatchObject({
    mode: 0o100750,
    nlink: 2,
    mtimeMs: 1_600_000_001_000,
  });
  expect(["link", "sbin"].map((name) => readlinkSync(join(out, name)))).toEqual([outside, "bin"]);
  expect(readdirSync(outside)).toEqual([]);

  mkdirSync(join(dir, "app/many"));
  for (let at = 0; at < 500; at++) write(`app/many/${"n".repeat(200)}${at}`, String(at));
  writeDockerfile("FROM scratch", "COPY many /many");
  await docker("buildx build -o bare app");
  expect(readdirSync(join(dir, "bare"))).toEqual(["many"]);
  await execa("diff", ["-r", "app/many", "bare/many"], { cwd: dir });
  await expectFailure("buildx build -o app/large/below app", 1, "not a directory");
});

test("no option widens the rules of docker-api, and --network none also closes the proxy", async () => {
  onTestFinished(() => restartApi());
  writeDockerfile(`RUN ${request("NONE", "/plain")}`, toStep("OPEN", "/secret"));
  await restartApi("--secret", "OPEN", "--allow-out", "allowed.test");
  await docker("buildx build --network host --add-host allowed.test:host-gateway app");
  await restartApi("--secret", "OPEN", "--allow-out", "10.0.2.2", "--allow-out", "localhost");
  await docker("buildx build --network none app");
  expect(takeConnections()).toBe(0);
  await docker("buildx build --network host --ulimit nofile=300 app");
  expect(takeConnections()).toBe(2);
});
