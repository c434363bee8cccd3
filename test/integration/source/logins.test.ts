/** Logins of docker, podman and credential helpers, against a registry that wants one. */
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import type { SourceOptions } from "../../../src/images/source/source.ts";
import { putImage, startFakeRegistry } from "../../support/fake-registry.ts";
import type { FakeRegistry } from "../../support/fake-registry.ts";
import { Pulls } from "../../support/pulls.ts";

const SECRET = "s3cret-Pa55";
const basic = (user: string, password: string) =>
  Buffer.from(`${user}:${password}`).toString("base64");

let registry: FakeRegistry;
let pulls: Pulls;
let digest: string;

beforeEach(async () => {
  registry = await startFakeRegistry();
  pulls = await Pulls.make();
  ({ digest } = putImage(registry, [Buffer.from("layer")]));
  registry.misbehave = (request, response) => {
    if (request.headers.authorization === `Basic ${basic("me", SECRET)}`) return false;
    return (response.writeHead(401, { "www-authenticate": 'Basic realm="r"' }).end(), true);
  };
});
afterEach(async () => {
  vi.unstubAllEnvs();
  expect(pulls.log.lines.join("\n")).not.toContain(SECRET);
  await registry.stop();
  await pulls.remove();
});

const pull = (logins: SourceOptions["logins"]) =>
  pulls.pull(`http://${registry.host}/team/app`, { logins });
const withFile = async (content: object | string | Uint8Array) =>
  pull({ files: [await pulls.file("config.json", content)] });
const entry = { auth: basic("me", SECRET) };
const wrong = { auth: basic("me", "wrong") };

describe("a file with logins", () => {
  it.each([
    "HOST",
    "http://HOST",
    "https://HOST/",
    "https://HOST/v1/",
    "HOST/v2/",
    "https://HOST/x",
  ])("may name the registry as %s", async (key) => {
    const auths = { "other.example": wrong, [key.replace("HOST", registry.host)]: entry };
    expect(await withFile({ auths })).toBe(digest);
  });

  it("may have logins for repositories, of which the closest is used", async () => {
    const { host } = registry;
    const auths = { [host]: wrong, [`${host}/team`]: wrong, [`${host}/team/app`]: entry };
    expect(await withFile({ auths })).toBe(digest);
    const near = { [`${host}/team/ap`]: wrong, [`${host}/other`]: wrong, [`${host}/team`]: entry };
    expect(await withFile({ auths: near })).toBe(digest);
  });

  it("may have a byte-order mark, plain fields, a line break in the password, or an old form", async () => {
    const { host } = registry;
    const plain = { auths: { [host]: { username: "me", password: SECRET } } };
    expect(await withFile(`\uFEFF${JSON.stringify(plain)}\r\n`)).toBe(digest);
    expect(await withFile(Buffer.from(`\uFEFF${JSON.stringify(plain)}`, "utf16le"))).toBe(digest);
    expect(await withFile({ auths: { [host]: { auth: basic("me", `${SECRET}\n`) } } })).toBe(
      digest,
    );
    expect(await withFile({ [host]: entry })).toBe(digest);
  });

  it("is skipped when it is damaged, which the error says if a login was needed", async () => {
    const broken = await pulls.file("broken.json", `{"auths": ${SECRET}`);
    const missing = join(pulls.dir, "missing.json");
    const good = await pulls.file("good.json", { auths: { [registry.host]: entry } });
    expect(await pull({ files: [missing, broken, good] })).toBe(digest);
    const error = pull({ files: [missing, broken, pulls.dir], required: missing });
    await expect(error).rejects.toMatchObject({
      code: "registry_unauthorized",
      message:
        `registry ${registry.host} needs a login, or there is no such image; ` +
        `${missing} does not exist; ${broken} is not a JSON file with logins; ` +
        `${pulls.dir} is a folder`,
    });
  });

  it("is named with the user when its login is wrong", async () => {
    const refused = withFile({ auths: { [registry.host]: wrong } });
    await expect(refused).rejects.toMatchObject({
      code: "registry_unauthorized",
      message: `registry ${registry.host} refused the login of me from ${pulls.dir}/config.json`,
    });
  });
});

describe("an identity token", () => {
  it("is exchanged for tokens, and is sent to the token server only", async () => {
    const forms: string[] = [];
    registry.misbehave = (request, response, path) => {
      if (path === "/token") {
        request.on("data", (bytes: Buffer) => forms.push(bytes.toString()));
        request.on("end", () => response.end('{"access_token":"T","refresh_token":"next"}'));
        return true;
      }
      if (request.headers.authorization === "Bearer T") return false;
      const realm = `Bearer realm="http://${registry.host}/token",service="s"`;
      return (response.writeHead(401, { "www-authenticate": realm }).end(), true);
    };
    // As `az acr login` saves it.
    const saved = {
      auth: basic("00000000-0000-0000-0000-000000000000", ""),
      identitytoken: SECRET,
    };
    expect(await withFile({ auths: { [registry.host]: saved } })).toBe(digest);
    expect(forms).toHaveLength(1);
    expect(Object.fromEntries(new URLSearchParams(forms[0]))).toEqual({
      grant_type: "refresh_token",
      refresh_token: SECRET,
      client_id: "templatecenter",
      scope: "repository:team/app:pull",
      service: "s",
    });
  });

  it("is refused by name when it has expired, and follows no redirect to another server", async () => {
    const other = await startFakeRegistry();
    const responses = [400, 307];
    registry.misbehave = (_request, response, path) => {
      const realm = `Bearer realm="http://${registry.host}/token"`;
      if (path !== "/token") response.writeHead(401, { "www-authenticate": realm }).end();
      else
        response.writeHead(responses.shift() ?? 500, { location: `http://${other.host}/t` }).end();
      return true;
    };
    const auths = { [registry.host]: { identitytoken: SECRET } };
    await expect(withFile({ auths })).rejects.toThrow("refused the token from");
    await expect(withFile({ auths })).rejects.toThrow("redirected a login to another server");
    expect(other.seen).toEqual([]);
    await other.stop();
  });
});

describe("a credential helper", () => {
  const script = async (name: string, body: string) => {
    await pulls.file(`bin/docker-credential-${name}`, `#!/bin/sh\n${body}\n`, 0o700);
    vi.stubEnv("PATH", `${pulls.dir}/bin:${process.env["PATH"] ?? ""}`);
  };
  const response = (user: string, secret: string) =>
    `printf '{"ServerURL":"","Username":"${user}","Secret":"${secret}"}'`;

  it("gives the login for its registry, or for all", async () => {
    await script("own", `test "$1 $(cat)" = "get ${registry.host}" && ${response("me", SECRET)}`);
    await script("all", "exit 3");
    const credHelpers = { [registry.host]: "own" };
    expect(await withFile({ credHelpers, credsStore: "all" })).toBe(digest);
    expect(await withFile({ credsStore: "own", auths: { [registry.host]: {} } })).toBe(digest);
  });

  it("may know no login, so that the next source is tried", async () => {
    await script("none", 'echo "credentials not found in native keychain"; exit 1');
    expect(await withFile({ credsStore: "none", auths: { [registry.host]: entry } })).toBe(digest);
    expect(pulls.log.lines).toEqual([]);
    const nothing = withFile({ credsStore: "none" });
    await expect(nothing).rejects.toThrow(/needs a login, or there is no such image$/);
  });

  it("is named with the reason when it gives no response", async () => {
    await script("failing", "echo no connection to the vault >&2; exit 2");
    await script("chatty", `echo '{"Secret":"${SECRET}"}'; exit 1`);
    await script("odd", "echo hello");
    const file = `${pulls.dir}/config.json`;
    for (const [name, reason] of [
      ["missing", "is not in PATH"],
      ["failing", "failed with exit code 2: no connection to the vault"],
      ["chatty", "failed with exit code 1"],
      ["odd", "returned a response that is not valid"],
      ["../failing", "is not a name of a program"],
    ] as const) {
      const said = `; docker-credential-${name}, which ${file} names, ${reason}`;
      const error = await withFile({ credsStore: name }).catch((caught: unknown) => caught);
      expect((error as Error).message.endsWith(said), (error as Error).message).toBe(true);
    }
  });

  it("is ended after its time, also when a child of it holds on", async () => {
    await script("slow", "sleep 20 & sleep 20");
    const files = [await pulls.file("config.json", { credsStore: "slow" })];
    const late = pull({ files, helperTimeoutMs: 200 });
    await expect(late).rejects.toThrow("did not respond within 0.2 s");
  });

  it("may give an identity token", async () => {
    await script("token", response("<token>", SECRET));
    registry.misbehave = (request, response, path) => {
      if (path === "/token" && request.method === "POST")
        return (response.end('{"access_token":"T"}'), true);
      if (request.headers.authorization === "Bearer T") return false;
      const realm = `Bearer realm="http://${registry.host}/token"`;
      return (response.writeHead(401, { "www-authenticate": realm }).end(), true);
    };
    expect(await withFile({ credsStore: "token" })).toBe(digest);
  });

  it("is not run for a registry that wants no login", async () => {
    await script("counted", `echo run >> ${pulls.dir}/runs; exit 1`);
    registry.misbehave = () => false;
    expect(await withFile({ credsStore: "counted" })).toBe(digest);
    expect(pulls.log.lines).toEqual([]);
  });
});

describe("a login that is known", () => {
  it("may lack the right to pull, which is not called a wrong password", async () => {
    registry.misbehave = (request, response) => {
      const status = request.headers.authorization === undefined ? 401 : 403;
      return (response.writeHead(status, { "www-authenticate": 'Basic realm="r"' }).end(), true);
    };
    const credentials = { username: "me", password: SECRET };
    const refused = pulls.pull(`http://${registry.host}/team/app`, {}, credentials);
    await expect(refused).rejects.toThrow(
      "knows the login of me given for this pull, which may not",
    );
  });
});
