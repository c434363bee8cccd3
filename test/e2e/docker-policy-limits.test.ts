/** No request of docker's clients widens what the owner of `docker-api` has allowed. */
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { BUILDX } from "../../scripts/lib/tools.mjs";
import { BOX, CURRENT_CLIENTS } from "../support/docker.ts";
import { VALUES, usePolicyNode } from "./setup/docker-policy.ts";

const {
  user,
  web,
  request,
  getDataDir,
  restartApi,
  takeConnections,
  takeSeen,
  toStep,
  writeDockerfile,
} = await usePolicyNode();
const { dir, docker, attempt } = user;
user.program = join(CURRENT_CLIENTS, "docker");

/** An address for documentation, which no guest contacts. */
const ELSEWHERE = ["--allow-out", "203.0.113.7"];

async function expectRefusal(line: string, text: string): Promise<void> {
  const { exitCode, stderr, stdout } = await attempt(line);
  expect(stdout + stderr, line).toContain(text);
  expect(exitCode, line).not.toBe(0);
}

test("buildx and compose get no stored secret, not even with their own --secret", async () => {
  await restartApi();
  mkdirSync(join(dir, "cli-plugins"));
  symlinkSync(join(BUILDX.dir, "bin/docker-buildx"), join(dir, "cli-plugins/docker-buildx"));
  writeDockerfile(toStep("OPEN", "/buildx"));
  await expectRefusal("buildx build --secret id=OPEN,src=image.json app", "cannot take the secret");
  const { stderr } = await attempt(
    "buildx build --progress plain --secret id=unused,src=image.json app",
  );
  expect(stderr).toContain("has <>");
  writeDockerfile(toStep("OPEN", "/compose"));
  writeFileSync(join(dir, "compose.yaml"), "name: own\nservices:\n  app:\n    build: app\n");
  const { all } = await execa(join(CURRENT_CLIENTS, "docker-compose"), ["build"], {
    cwd: dir,
    env: user.env,
    all: true,
  });
  expect(all).toContain("has <>");
  expect(takeSeen()).toEqual([]);

  writeDockerfile("RUN --mount=type=secret,id=OPEN,required true");
  await expectRefusal("buildx build app", "RUN requires the secret OPEN");
  writeDockerfile("ONBUILD RUN --mount=type=secret,id=OPEN,required true");
  await docker("build -t parent app");
  writeFileSync(join(dir, "app/Dockerfile"), "FROM parent");
  await expectRefusal("build app", "RUN requires the secret OPEN");
});

test("steps obey the network rules, also through the proxy, and reuse no result of other rules", async () => {
  writeDockerfile(`RUN ${request("NONE", "/plain")}`, toStep("OPEN", "/secret"));
  await restartApi("--secret", "OPEN", "--allow-out", "10.0.2.2", "--allow-out", "localhost");
  const first = await docker("build -q app");
  expect(takeSeen()).toEqual([`/secret x${VALUES.OPEN}`]);
  expect(takeConnections()).toBe(2);
  expect(await docker("build -q app")).toBe(first);

  await restartApi("--secret", "OPEN", ...ELSEWHERE);
  const output = await docker("build app");
  expect(output).not.toMatch(/cache|earlier build/i);
  expect(takeConnections()).toBe(0);
  await docker("build --no-cache --network host app");
  expect(takeConnections()).toBe(0);
});

test("a header of --http reaches the steps, and no record has it in clear", async () => {
  const value = "literal-7c1e9b3d5f";
  await restartApi("--http", `allow ${web.host} Authorization: ${value}`);
  // The server repeats the header, and the job keeps a step's output.
  writeDockerfile(`RUN (${request("NONE", "/header")}) > /dev/null`);
  await docker("build app");
  expect(takeSeen()).toEqual([`/header ${value}`]);
  const found = await execa("grep", ["-rlaF", "-D", "skip", value, join(getDataDir(), "catalog")], {
    reject: false,
  });
  expect(found.stdout).toBe("");
});

test("a container of a wider docker-api can only be stopped and removed, and its image has no secret", async () => {
  await restartApi("--secret", "OTHER");
  await docker("network create shared");
  await docker(`run -d --name wide --network shared ${BOX}`);
  await docker(`create --name unstarted ${BOX}`);
  await docker("commit wide committed");
  const placeholder = await docker("exec wide sh -c", "echo $OTHER");

  await restartApi();
  await expectRefusal("exec wide cat /data/index.html", "has the secret OTHER");

  await restartApi("--no-secrets");
  for (const line of [
    "exec wide cat /data/index.html",
    "start unstarted",
    "restart wide",
    "cp image.json wide:/file",
    "commit wide",
    "update --restart always wide",
    "rename wide other",
    `create --volumes-from wide ${BOX}`,
    `create --link unstarted ${BOX}`,
    `create --network shared ${BOX}`,
  ])
    await expectRefusal(line, "has the secret OTHER");
  await expectRefusal("attach wide", "403");
  await docker(`run -d --name narrow -e OTHER=${placeholder} committed`);
  await docker("exec narrow sh -c", request("OTHER", "/committed"));
  expect([takeConnections(), takeSeen()]).toEqual([1, []]);
  await expectRefusal("network connect shared narrow", "its member wide has the secret OTHER");
  await docker("inspect wide");
  await docker("stop -t 0 wide");
  await docker("rm wide unstarted");
  await docker("network connect shared narrow");

  await restartApi("--http", `deny ${web.host}`);
  await expectRefusal("exec narrow cat", "other HTTP rules than this server's --http");
  await restartApi(...ELSEWHERE);
  await expectRefusal("exec narrow cat", "may reach more than this server's --allow-out");
  await docker("rm -f narrow");
});

test("neither networks nor binds open a container's way out", async () => {
  await restartApi(...ELSEWHERE);
  await docker("network create --internal inner");
  await docker("network create outer");
  await docker(`run -d --name closed --network inner ${BOX}`);
  await docker("network connect outer closed");
  await docker("restart -t 0 closed");
  await docker("exec closed sh -c", request("NONE", "/connected"));
  expect(takeConnections()).toBe(0);
  expect(await user.call("GET", "/sandboxes/closed")).toMatchObject({
    network: { allow_internet_access: false, allow_out: [ELSEWHERE[1]] },
  });
  for (const mode of ["host", "container:closed"])
    await expectRefusal(`create --network ${mode} ${BOX}`, "not supported");
  await docker("rm -f closed");

  await user.killApi();
  await user.startApi(...ELSEWHERE, "--data-dir", getDataDir());
  for (const folder of [join(getDataDir(), "secret-keys"), dirname(getDataDir())])
    await expectRefusal(`create -v ${folder}:/host ${BOX}`, "lift this server's restrictions");
  writeDockerfile();
  await docker(`run --rm -v ${dir}/app:/app ${BOX} cat /app/Dockerfile`);
});

test("pulls, logins and Dockerfiles reach only allowed registries, and no path of the host", async () => {
  await restartApi(...ELSEWHERE);
  await expectRefusal("pull other.test/text", "--allow-out other.test");
  await expectRefusal("login -u name -p word other.test", "--allow-out other.test");
  writeDockerfile("COPY --from=other.test/text / /");
  await expectRefusal("build app", "--allow-out other.test");
  expect(await docker(`pull ${BOX}`)).toContain("up to date");
  writeDockerfile(`COPY --from=docker-archive:${dir}/box.tar / /`);
  await expectRefusal("build app", "docker load");
});

test.each([
  ["--secret MISSING", "secret MISSING not found"],
  ["--secret OPEN=1x", "--secret: the variable must be the name of a variable"],
  ["--allow-out https://example.test", "--allow-out must be an address"],
  ["--secret OPEN --no-secrets", "cannot be used with"],
])("docker-api %s does not start", async (options, text) => {
  const { code, stderr } = await (
    await user.start(`docker-api ${options} --socket ${dir}/b`)
  ).ended;
  expect(stderr).toContain(text);
  expect(code).not.toBe(0);
});
