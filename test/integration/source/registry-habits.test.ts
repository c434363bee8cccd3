/** Ways in which registries and the proxies before them differ from the specification. */
import type { ServerResponse } from "node:http";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { makePair } from "../../support/certificates.ts";
import { putImage, startFakeRegistry } from "../../support/fake-registry.ts";
import type { FakeRegistry } from "../../support/fake-registry.ts";
import { Pulls } from "../../support/pulls.ts";

let registry: FakeRegistry;
let pulls: Pulls;
let digest: string;

beforeEach(async () => {
  registry = await startFakeRegistry();
  pulls = await Pulls.make();
  ({ digest } = putImage(registry, [Buffer.from("one"), Buffer.from("two")]));
});
afterEach(async () => {
  await registry.stop();
  await pulls.remove();
});

const pull = () => pulls.pull(`http://${registry.host}/a/b`);
const realm = () => `realm="http://${registry.host}/token",service="s"`;

/** Wants the token `T`, which the token server gives in the response `token`. */
function demandToken(token: string, challenges: readonly string[]): void {
  registry.misbehave = (request, response, path) => {
    if (path.startsWith("/token")) return (response.end(token), true);
    if (request.headers.authorization === "Bearer T") return false;
    return (response.writeHead(401, { "www-authenticate": [...challenges] }).end(), true);
  };
}

describe("the response of a token server", () => {
  it.each([
    '{"access_token":"T"}',
    '{"token":"","access_token":"T"}',
    '{"token":null,"access_token":"T","refresh_token":null}',
    '{"token":"T","expires_in":0}',
    '{"token":"T","expires_in":-1}',
    '{"token":"T","expires_in":null}',
    '{"token":"T","expires_in":"300"}',
    '{"token":"T","expires_in":"soon"}',
  ])("%s is taken", async (token) => {
    demandToken(token, [`Bearer ${realm()}`]);
    expect(await pull()).toBe(digest);
  });

  it.each(["{}", "[]", '{"token":"two words"}', "<html>"])("%s is refused", async (token) => {
    demandToken(token, [`Bearer ${realm()}`]);
    await expect(pull()).rejects.toMatchObject({ code: "registry_unavailable" });
  });
});

describe("a challenge", () => {
  it.each([
    {
      what: "after another one in its header",
      of: () => [`Basic realm="a, b", Bearer ${realm()}`],
    },
    {
      what: "in a header of its own",
      of: () => ["Negotiate", 'Basic realm="r"', `Bearer ${realm()}`],
    },
    { what: "in lower case", of: () => [`bearer ${realm().replace("realm", "REALM")}`] },
  ])("is found $what", async ({ of }) => {
    demandToken('{"token":"T"}', of());
    expect(await pull()).toBe(digest);
  });

  it("may name the repository as the registry knows it, and never more than a pull", async () => {
    const scope = "repository:real/b:pull,push registry:catalog:*";
    const scopes: string[] = [];
    registry.misbehave = (request, response, path) => {
      if (path.startsWith("/token")) {
        const requested = new URL(path, "http://x").searchParams.getAll("scope");
        scopes.push(...requested);
        const token = requested.includes("repository:real/b:pull") ? "T" : "weak";
        return (response.end(JSON.stringify({ token })), true);
      }
      if (request.headers.authorization === "Bearer T") return false;
      const challenge = `Bearer ${realm()},scope="${scope}"`;
      return (response.writeHead(401, { "www-authenticate": challenge }).end(), true);
    };
    expect(await pull()).toBe(digest);
    expect(scopes).toEqual(["repository:a/b:pull", "repository:real/b:pull"]);
  });

  it("may ask for a password once a token has expired, and a new token is taken", async () => {
    let issued = 0;
    registry.misbehave = (request, response, path) => {
      if (path.startsWith("/token")) return (response.end(`{"token":"T${++issued}"}`), true);
      const { authorization } = request.headers;
      // The first token expires after the manifest.
      if (authorization === (path.includes("/blobs/") ? "Bearer T2" : "Bearer T1")) return false;
      const challenge = authorization === undefined ? `Bearer ${realm()}` : 'Basic realm="harbor"';
      return (response.writeHead(401, { "www-authenticate": challenge }).end(), true);
    };
    expect(await pull()).toBe(digest);
    expect(issued).toBe(2);
  });

  it.each([403, 404])("is looked for at /v2/ after a %i without one", async (status) => {
    registry.misbehave = (request, response, path) => {
      if (path.startsWith("/token")) return (response.end('{"token":"T"}'), true);
      if (request.headers.authorization === "Bearer T") return false;
      if (path !== "/v2/") return (response.writeHead(status).end(), true);
      return (response.writeHead(401, { "www-authenticate": `Bearer ${realm()}` }).end(), true);
    };
    expect(await pull()).toBe(digest);
  });
});

describe("the digest header of a manifest", () => {
  const respondWith = (header: string) => {
    registry.misbehave = (_request, response: ServerResponse, path) => {
      const manifest = path.includes("/manifests/") ? registry.manifests.get("latest") : undefined;
      if (manifest === undefined) return false;
      response.writeHead(200, { "docker-content-digest": header, "content-type": manifest.type });
      return (response.end(manifest.bytes), true);
    };
  };

  it("may be quoted, blank, in capitals or of another kind", async () => {
    for (const header of [`"${digest}"`, "", digest.toUpperCase(), "md5:0"]) {
      respondWith(header);
      expect(await pull()).toBe(digest);
    }
  });

  it("is still compared when it is quoted", async () => {
    respondWith(`"sha256:${"0".repeat(64)}"`);
    await expect(pull()).rejects.toMatchObject({ code: "image_digest_mismatch" });
  });
});

it.each([
  { what: "seconds", header: () => "20" },
  { what: "a date", header: () => new Date(pulls.clock.now() + 20_000).toUTCString() },
])("a busy registry is retried after its time in $what", async ({ header }) => {
  const responses = [429, 503];
  registry.misbehave = (_request, response, path) => {
    const status = path.includes("/manifests/") ? responses.shift() : undefined;
    if (status === undefined) return false;
    return (response.writeHead(status, { "retry-after": header() }).end(), true);
  };
  expect(await pull()).toBe(digest);
  expect(pulls.clock.sleeps).toHaveLength(2);
  for (const slept of pulls.clock.sleeps) expect(Math.round(slept / 1_000)).toBeOneOf([19, 20]);
});

it("insecure registries may be written as URLs and as networks", async () => {
  const { cert, key } = makePair("registry");
  const secure = await startFakeRegistry({ cert, key });
  const made = putImage(secure, [Buffer.from("one")]);
  const reference = `https://${secure.host}/a/b`;
  await expect(pulls.pull(reference)).rejects.toThrow("its certificate is not trusted");
  for (const host of [secure.host, `https://${secure.host}/`, "127.0.0.0/8"]) {
    expect(await pulls.pull(reference, { insecureRegistries: [host] })).toBe(made.digest);
  }
  const others = { insecureRegistries: ["10.0.0.0/8", "127.0.0.1"] };
  await expect(pulls.pull(reference, others)).rejects.toThrow("its certificate is not trusted");
  await secure.stop();
});
