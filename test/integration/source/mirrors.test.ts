/** What spares a registry's limit of pulls: mirrors, and HEAD for known manifests. */
import { randomBytes } from "node:crypto";
import { buffer } from "node:stream/consumers";
import { gunzipSync } from "node:zlib";
import { afterEach, beforeEach, describe, expect, it } from "vitest";
import { loadConfig } from "../../../src/daemon/host/config.ts";
import { createImageSource } from "../../../src/images/source/source.ts";
import { sourceOptions } from "../../../src/daemon/start/secrets.ts";
import { parseRegistryMirror, type ImageSource } from "../../../src/domain/index.ts";
import {
  putImage,
  startFakeRegistry,
  type FakeRegistry,
  type Handler,
} from "../../support/fake-registry.ts";
import { Pulls } from "../../support/pulls.ts";
import { steadyRandom } from "../../support/source-ports.ts";

const LAYER = randomBytes(300_000);
const credentials = { username: "user", password: "secret" };
let registry: FakeRegistry;
let mirror: FakeRegistry;
let pulls: Pulls;
let image: ReturnType<typeof putImage>;

beforeEach(async () => {
  [registry, mirror, pulls] = await Promise.all([
    startFakeRegistry(),
    startFakeRegistry(),
    Pulls.make(),
  ]);
  image = putImage(registry, [LAYER]);
  putImage(mirror, [LAYER]);
});
afterEach(() => Promise.all([registry.stop(), mirror.stop(), pulls.remove()]));

/** Returns a function that pulls the registry's image, as one daemon would. */
async function configure(flags: Record<string, string> = {}) {
  const { config } = loadConfig({ flags, environment: {}, hostname: "host" });
  const options = await sourceOptions(config, { HOME: pulls.dir });
  const source = createImageSource({
    clock: pulls.clock,
    log: pulls.log,
    random: steadyRandom,
    options,
  });
  return async (more: Partial<Parameters<ImageSource["resolve"]>[1]> = {}, version = ":latest") => {
    const platform = { os: "linux", architecture: "amd64" } as const;
    const reference = `http://${registry.host}/a/b${version}`;
    const found = await source.resolve(reference, { platform, scratchDir: pulls.dir, ...more });
    const layer = await buffer(found.openLayer(0)).finally(() => found.close());
    expect(gunzipSync(layer).equals(LAYER)).toBe(true);
    expect(found.reference).toBe(reference);
    return found.digest;
  };
}

const demandLogin: Handler = (request, response) => {
  if (request.headers.authorization !== undefined) return false;
  response.writeHead(401, { "www-authenticate": 'Basic realm="test"' }).end();
  return true;
};

describe("a mirror", () => {
  const withMirror = (more = {}) =>
    configure({ registry_mirrors: `${registry.host}=http://${mirror.host}/cache`, ...more });

  it("serves the whole image, also to a project that may reach no private address", async () => {
    const pull = await withMirror();
    expect(await pull({ reach: { name: "acme" } })).toBe(image.digest);
    expect(mirror.seen[0]?.path).toBe("/v2/cache/a/b/manifests/latest");
    mirror.manifests.clear();
    await expect(pull({ reach: { name: "acme" } })).rejects.toMatchObject({
      code: "address_not_allowed",
    });
    expect(registry.seen).toEqual([]);
  });

  it("gets no request of a project or an agent whose rules deny it", async () => {
    const pull = await withMirror();
    const network = { allow_internet_access: false };
    for (const limits of [{ reach: { name: "acme", network } }, { rules: { allow_out: [] } }])
      await expect(pull(limits)).rejects.toMatchObject({ code: "address_not_allowed" });
    expect([...mirror.seen, ...registry.seen]).toEqual([]);
  });

  it("gets no request for another registry, or for an image that the policy refuses", async () => {
    await (
      await configure({ registry_mirrors: `http://${mirror.host}` })
    )();
    const pull = await withMirror({ image_registries: `${mirror.host}/*` });
    await expect(pull()).rejects.toMatchObject({ code: "image_not_allowed" });
    expect(mirror.seen).toEqual([]);
  });

  it.each<[string, () => unknown]>([
    ["lacks the image", () => mirror.manifests.clear()],
    ["lacks a layer", () => mirror.blobs.delete(image.layers[0]!)],
    ["fails", () => (mirror.misbehave = (_request, response) => !!response.writeHead(503).end())],
    ["demands a login", () => (mirror.misbehave = demandLogin)],
  ])(
    "that %s is skipped without a pause, and never gets the request's login",
    async (_name, fail) => {
      fail();
      registry.misbehave = demandLogin;
      expect(await (await withMirror())({ credentials })).toBe(image.digest);
      expect(pulls.clock.sleeps).toEqual([]);
      expect(pulls.log.lines.join()).toContain(`"mirror":"${mirror.host}"`);
      expect(mirror.seen.filter(({ authorization }) => authorization)).toEqual([]);
    },
  );

  it("that ends a download early leaves the rest to the registry", async () => {
    const [layer = ""] = image.layers;
    mirror.misbehave = (_request, response, path) =>
      path.endsWith(layer) &&
      !!response.writeHead(200).end(mirror.blobs.get(layer)!.subarray(0, 1_000));
    await (
      await withMirror()
    )();
    expect(registry.seen).toMatchObject([{ range: expect.stringMatching(/^bytes=1000-/) }]);
  });

  it.each([
    ["https://Cache.example/", "docker.io", "https", "cache.example", ""],
    ["registry-1.docker.io = cache:5000/v2", "docker.io", "auto", "cache:5000", ""],
    ["quay.io=http://[::1]:5000/v2/proxy/quay/", "quay.io", "http", "[::1]:5000", "proxy/quay/"],
  ])("may be written as %s", (text, name, scheme, host, prefix) => {
    expect(parseRegistryMirror(text)).toEqual({ registry: name, scheme, host, prefix });
  });

  it.each(["quay.io=", "ftp://cache", "https://user:secret@cache", "cache:99999", "cache/../x"])(
    "cannot be %s",
    (registry_mirrors) => expect(configure({ registry_mirrors })).rejects.toThrow("[REGISTRY=]URL"),
  );
});

describe("a known manifest", () => {
  it("is checked with HEAD, and downloaded again when its tag has moved", async () => {
    const methods: unknown[] = [];
    registry.misbehave = ({ method }, _response, path) => {
      if (path.includes("/manifests/")) methods.push(method);
      return false;
    };
    const pull = await configure();
    for (const version of [":latest", ":latest", `@${image.digest}`]) {
      expect(await pull({}, version)).toBe(image.digest);
    }
    const { digest } = putImage(registry, [LAYER, Buffer.from("more")]);
    expect(await pull()).toBe(digest);
    expect(methods).toEqual(["GET", "HEAD", "HEAD", "HEAD", "GET"]);
  });

  it.each([405, 200])("is downloaded if HEAD gives %i without a digest", async (status) => {
    registry.misbehave = ({ method }, response) =>
      method === "HEAD" && !!response.writeHead(status).end();
    const pull = await configure();
    await pull();
    const { digest } = putImage(registry, [LAYER, Buffer.from("more")]);
    expect(await pull()).toBe(digest);
  });

  it("is not given to a pull without the login", async () => {
    registry.misbehave = (request, response, path) =>
      path.includes("/manifests/") && demandLogin(request, response, path);
    const pull = await configure();
    await pull({ credentials });
    await expect(pull({}, `@${image.digest}`)).rejects.toMatchObject({
      code: "registry_unauthorized",
    });
  });
});
