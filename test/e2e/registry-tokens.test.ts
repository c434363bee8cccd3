/** Logins with tokens, as Azure's registry has them, through docker's clients and the command line. */
import { mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { execa } from "execa";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { BUILDX } from "../../scripts/lib/tools.mjs";
import { addCustomer, callsWith } from "../support/customers.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { CURRENT_CLIENTS, DockerUser } from "../support/docker.ts";
import { putImage, startFakeRegistry, type FakeRegistry } from "../support/fake-registry.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { makeTar } from "../support/oci-image.ts";

const [REFRESH, ACCESS, PASSWORD] = ["s3cret-refresh", "s3cret-access", "s3cret-password"];
const user = new DockerUser();
user.program = join(CURRENT_CLIENTS, "docker");
const { dir, docker } = user;
let daemon: TestDaemon;
let registry: FakeRegistry;
let images = 0;

async function pushImage(): Promise<string> {
  const tag = `v${++images}`;
  putImage(registry, [await makeTar([{ path: "tag", type: "file", content: tag }])], { tag });
  return `${registry.host}/app:${tag}`;
}

const saveLogin = (login: object, file = "config.json") =>
  writeFileSync(join(dir, file), JSON.stringify({ auths: { [registry.host]: login } }));

beforeAll(async () => {
  registry = await startFakeRegistry();
  registry.misbehave = (request, response, path) => {
    const { authorization } = request.headers;
    if (authorization === `Bearer ${ACCESS}`) return false;
    void text(request).then((form) => {
      const isKnown =
        new URLSearchParams(form).get("refresh_token") === REFRESH ||
        authorization === `Basic ${btoa(`me:${PASSWORD}`)}`;
      const challenge = `Bearer realm="http://${registry.host}/token",service="test"`;
      if (path.startsWith("/token") && isKnown)
        response.end(JSON.stringify({ access_token: ACCESS }));
      else response.writeHead(401, { "www-authenticate": challenge }).end();
    });
    return true;
  };
  const env = {
    TEMPLATECENTER_IMAGE_REGISTRIES: `${registry.host}/app`,
    TEMPLATECENTER_REGISTRY_AUTH_FILE: join(dir, "..data/.dockerconfigjson"),
  };
  daemon = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"], { env });
  await daemon.start();
  const { body } = await daemon.request("POST", "/v1/tokens", { role: "admin", name: "admin" });
  user.token = String(body["token"]);
  await user.follow(daemon);
  for (const name of ["cli-plugins", "context"]) mkdirSync(join(dir, name));
  symlinkSync(join(BUILDX.dir, "bin/docker-buildx"), join(dir, "cli-plugins/docker-buildx"));
});
afterAll(async () => {
  await user.close();
  await Promise.all([daemon.remove(), registry.stop()]);
});

it.each([
  [
    "an identity token",
    { auth: btoa("00000000-0000-0000-0000-000000000000:"), identitytoken: REFRESH },
  ],
  ["a registry token", { registrytoken: ACCESS }],
])("docker pulls and builds with %s", async (_what, login) => {
  saveLogin(login);
  expect(await docker("pull", await pushImage())).toContain("Downloaded newer image");
  for (const builder of ["build", "buildx build"]) {
    writeFileSync(join(dir, "context/Dockerfile"), `FROM ${await pushImage()}\n`);
    expect(await docker(`${builder} -q context`)).toMatch(/^sha256:/);
  }
});

it("docker login saves only a login that the registry accepts", async () => {
  saveLogin({});
  const image = await pushImage();
  await user.expectFailure(`login -u me -p wrong ${registry.host}`, 1, "refused the login of me");
  writeFileSync(join(dir, "context/Dockerfile"), `FROM ${image}\n`);
  await user.expectFailure("buildx build context", 1, "needs a login");
  expect(await docker(`login -u me -p ${PASSWORD} ${registry.host}`)).toContain("Login Succeeded");
  await docker("pull", image);
});

it("a login is checked only at a registry from which its caller may pull", async () => {
  const admin = callsWith([daemon], user.token);
  const acme = await addCustomer([daemon], admin, "acme", {});
  const check = async (call: typeof admin, host: string) => {
    const login = { registry: host, registry_username: "<token>", registry_password: REFRESH };
    const { status, body } = await call(0, "POST", "/v1/images/check-login", login);
    return status === 204 ? "accepted" : body["code"];
  };
  expect(await check(admin, `http://${registry.host}/v2/`)).toBe("accepted");
  expect(await check(admin, "no host")).toBe("invalid_request");
  expect(await check(admin, registry.host.replace("127.0.0.1", "localhost"))).toBe(
    "image_not_allowed",
  );
  expect(await check(acme.call, registry.host)).toBe("address_not_allowed");
});

it("the command line takes tokens as passwords, and the node stores none of them", async () => {
  const file = join(dir, "token");
  const pull = async (name: string, token: string) => {
    writeFileSync(file, token);
    return daemon.cli([
      "pull",
      "--registry-username",
      name,
      "--registry-password-file",
      file,
      await pushImage(),
    ]);
  };
  expect(await pull("<token>", REFRESH)).toMatchObject({ code: 0 });
  expect(await pull("<registry-token>", ACCESS)).toMatchObject({ code: 0 });
  const { stderr } = await pull("<token>", "s3cret-expired");
  expect(stderr).toContain("refused the token given for this pull");
  expect(stderr + JSON.stringify(await user.call("GET", "/jobs"))).not.toContain("s3cret");
  const found = await execa("grep", ["-rl", "s3cret", join(daemon.dataDir, "catalog")], {
    reject: false,
  });
  expect(found.exitCode).toBe(1);
});

it("a login that is renewed as the kubelet renews a Secret needs no restart", async () => {
  const image = await pushImage();
  onTestFinished(() => rmSync(join(dir, "..data"), { force: true }));
  const renew = (identitytoken: string) => {
    mkdirSync(join(dir, identitytoken));
    saveLogin({ identitytoken }, `${identitytoken}/.dockerconfigjson`);
    symlinkSync(identitytoken, join(dir, "..new"));
    renameSync(join(dir, "..new"), join(dir, "..data"));
  };
  expect((await daemon.cli(["pull", image])).stderr).toContain(".dockerconfigjson does not exist");
  renew("expired");
  expect((await daemon.cli(["pull", image])).stderr).toContain("refused the token from");
  renew(REFRESH);
  expect(await daemon.cli(["pull", image])).toMatchObject({ code: 0 });
});
