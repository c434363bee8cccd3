import { describe, expect, it } from "vitest";
import type { AppError, Platform } from "../../../../src/domain/index.ts";
import { Authorizer } from "../../../../src/images/source/auth.ts";
import { parseChallenges } from "../../../../src/images/source/challenge.ts";
import { sniffCompression } from "../../../../src/formats/compression/compression.ts";
import type { HttpResponse, HttpRequest } from "../../../../src/images/source/http.ts";
import { joinLayers, parseConfig, parseManifest } from "../../../../src/images/source/manifest.ts";
import { choosePlatform } from "../../../../src/images/source/platform.ts";
import { parsePrefetch } from "../../../../src/images/source/prefetch.ts";
import { Backoff, parseRetryAfter, TransientFailure } from "../../../../src/images/source/retry.ts";
import { AppError as Failure } from "../../../../src/domain/index.ts";
import { fakeClock, steadyRandom } from "../../../support/source-ports.ts";

const digest = `sha256:${"0".repeat(64)}`;
const linux = (architecture: string, variant?: string): Platform =>
  variant === undefined ? { os: "linux", architecture } : { os: "linux", architecture, variant };
const rejection = (work: () => unknown): unknown => {
  try {
    work();
  } catch (error) {
    return (error as AppError).meta["reason"] ?? (error as AppError).code;
  }
  return "accepted";
};

describe("WWW-Authenticate", () => {
  it("reads a bearer challenge with quoted commas and escapes", () => {
    const header = 'Bearer realm="https://a/t?x=1,2",service="s \\"q\\"", scope=repository:a:pull';
    const [challenge] = parseChallenges([header]);
    expect(challenge?.scheme).toBe("bearer");
    expect(Object.fromEntries(challenge?.parameters ?? [])).toEqual({
      realm: "https://a/t?x=1,2",
      service: 's "q"',
      scope: "repository:a:pull",
    });
  });
  it("reads several challenges from one header or from several", () => {
    const schemes = (headers: string[]) => parseChallenges(headers).map(({ scheme }) => scheme);
    expect(schemes(['Basic realm="x", BEARER realm="y"'])).toEqual(["basic", "bearer"]);
    expect(schemes(['Basic realm="x"', "Negotiate"])).toEqual(["basic", "negotiate"]);
  });
  it.each(["", ",,,", "=", '"', 'Bearer realm="open', "\u0000"])("accepts %j", (header) => {
    expect(parseChallenges([header]).every(({ parameters }) => !parameters.has("realm"))).toBe(
      true,
    );
  });
});

describe("choosing a platform", () => {
  const entry = (architecture: string, variant?: string, os = "linux") => ({
    name: [architecture, variant].join("/"),
    platform: { os, architecture, variant },
  });
  it.each([
    [linux("amd64"), "amd64/"],
    [linux("amd64", "v3"), "amd64/v3"],
    [linux("amd64", "v2"), "amd64/"],
    [linux("arm64"), "arm64/v8"],
    [linux("arm"), "arm/v7"],
    [linux("arm", "v6"), "arm/v6"],
  ])("chooses for %j the entry %s", (platform, name) => {
    const all = [entry("amd64", "v3"), entry("amd64"), entry("arm64", "v8"), entry("arm", "v6")];
    expect(
      choosePlatform([entry("amd64", "", "windows"), ...all, entry("arm", "v7")], platform),
    ).toMatchObject({ name });
  });
  it.each([
    ["of level 2", entry("amd64", "v2")],
    ["that uname names", entry("x86_64")],
    ["without a system", entry("amd64", "", "")],
    ["that is blank", { name: "", platform: { os: "", architecture: "" } }],
  ])("accepts a platform %s on an amd64 host", (_, found) => {
    expect(choosePlatform([entry("arm64"), found], linux("amd64"))).toBe(found);
    expect(choosePlatform([found, entry("amd64")], linux("amd64"))).toMatchObject({
      platform: { architecture: expect.stringMatching("amd64|x86_64") },
    });
  });
  it("lists the available platforms without attestations", () => {
    const attestation = { platform: { os: "unknown", architecture: "unknown" } };
    const marked = {
      ...entry("amd64"),
      annotations: { "vnd.docker.reference.type": "attestation-manifest" },
    };
    try {
      choosePlatform([attestation, marked, entry("s390x"), entry("amd64", "v4")], linux("amd64"));
      expect.unreachable();
    } catch (error) {
      expect(error).toMatchObject({
        code: "image_platform_missing",
        meta: { available: ["linux/s390x", "linux/amd64/v4"] },
      });
    }
  });
});

describe("manifests", () => {
  const descriptor = (mediaType: string) => ({ mediaType, digest, size: 1 });
  const config = descriptor("application/vnd.oci.image.config.v1+json");
  const parse = (value: unknown, type = "") =>
    parseManifest(Buffer.from(JSON.stringify(value)), type);
  it("names the reason when it refuses a manifest that is not a schema 2 image", () => {
    expect(rejection(() => parse({ schemaVersion: 1, fsLayers: [] }))).toBe("schema1");
    expect(rejection(() => parse({ schemaVersion: 2, manifests: [], layers: [] }))).toBe(
      "ambiguous_manifest",
    );
    const index = "application/vnd.oci.image.index.v1+json";
    expect(rejection(() => parse({ config, layers: [] }, index))).toBe("ambiguous_manifest");
    const chart = descriptor("application/vnd.cncf.helm.config.v1+json");
    expect(rejection(() => parse({ config: chart, layers: [] }))).toBe("not_an_image");
    const escaping = { ...config, digest: "sha256:../../../etc/passwd" };
    expect(rejection(() => parse({ config: escaping, layers: [] }))).toBe("invalid_digest");
    expect(rejection(() => parseManifest(Buffer.from("{"), ""))).toBe("invalid_json");
    expect(rejection(() => parse({ config, layers: [{ ...config, size: -1 }] }))).toBe(
      "invalid_manifest",
    );
  });
  it("recognizes layer types, and names the reason when it refuses others", () => {
    const layer = (mediaType: string) => ({ ...descriptor(mediaType), platform: undefined });
    const of = (type: string) => joinLayers([layer(type)], [digest])[0]?.compression;
    expect(of("application/vnd.docker.image.rootfs.diff.tar.gzip")).toBe("gzip");
    expect(of("application/vnd.oci.image.layer.v1.tar+zstd")).toBe("zstd");
    expect(of("application/vnd.oci.image.layer.v1.tar")).toBe("none");
    expect(of("application/vnd.oci.image.layer.nondistributable.v1.tar+gzip")).toBe("gzip");
    expect(of("application/vnd.docker.image.rootfs.foreign.diff.tar.gzip")).toBe("gzip");
    expect(of("application/vnd.oci.image.layer.v1.tar+xz")).toBe("xz");
    expect(["application/octet-stream", "application/x-tar", ""].map(of)).toEqual([
      "none",
      "none",
      "none",
    ]);
    const reason = (type: string) => rejection(() => of(type));
    expect(reason("application/vnd.in-toto+json")).toBe("unsupported_layer_type");
    expect(reason("application/vnd.oci.image.layer.v1.tar+gzip+encrypted")).toBe("encrypted_layer");
    expect(reason("text/plain")).toBe("unsupported_layer_type");
    expect(rejection(() => joinLayers([], [digest]))).toBe("diff_ids_mismatch");
  });
  it.each(["application/octet-stream", "application/json", ""])(
    "accepts a config of the type %j, as docker does",
    (type) => {
      expect(rejection(() => parse({ config: descriptor(type), layers: null }))).toBe("accepted");
    },
  );
  it("reads a config with nulls in its tables, a command in one text, and other names", () => {
    const value = {
      architecture: "aarch64",
      os: null,
      config: { Labels: { a: null, b: "1" }, Cmd: "/app", Env: null },
      rootfs: { diff_ids: null },
    };
    expect(parseConfig(Buffer.from(JSON.stringify(value)), linux("arm64"))).toMatchObject({
      config: { architecture: "arm64", os: "linux", labels: { a: "", b: "1" }, cmd: ["/app"] },
      diffIds: [],
    });
  });
  it("reads an image config in which Docker has written nulls", () => {
    const value = {
      architecture: "amd64",
      os: "linux",
      config: { Entrypoint: null, Cmd: ["/a"], ExposedPorts: { "80/tcp": {} }, Labels: null },
      rootfs: { type: "layers", diff_ids: [digest] },
    };
    const bytes = Buffer.from(JSON.stringify(value));
    expect(parseConfig(bytes, linux("amd64"))).toMatchObject({
      config: { entrypoint: [], cmd: ["/a"], env: [], exposed_ports: ["80/tcp"], labels: {} },
      diffIds: [digest],
    });
    expect(rejection(() => parseConfig(bytes, linux("arm64")))).toBe("image_platform_missing");
  });
  it("detects the compression from the first bytes", () => {
    expect(sniffCompression(Buffer.from([0x1f, 0x8b, 8, 0]))).toBe("gzip");
    expect(sniffCompression(Buffer.from([0x28, 0xb5, 0x2f, 0xfd]))).toBe("zstd");
    expect(sniffCompression(Buffer.from([0x50, 0x2a, 0x4d, 0x18]))).toBe("zstd");
    expect(sniffCompression(Buffer.from("\xfd7zXZ\0", "latin1"))).toBe("xz");
    expect(sniffCompression(Buffer.from("BZh91AY&SY"))).toBe("bzip2");
    expect(sniffCompression(Buffer.from("BZh9-notes.txt"))).toBe("none");
    expect(sniffCompression(Buffer.from("etc/"))).toBe("none");
    expect(sniffCompression(Buffer.from([0x1f]))).toBeUndefined();
  });
});

describe("other rules for registries and archives", () => {
  it.each([
    ["abc", 6],
    [0, 6],
    [100, 32],
    ["100", 32],
    [undefined, 6],
    ["", 6],
    ["3", 3],
    [-1, 6],
    [2.5, 6],
  ])("with prefetch %j it prefetches %i layers", (value, count) =>
    expect(parsePrefetch(value)).toBe(count),
  );
  it("reads Retry-After as seconds or as a date", () => {
    expect(parseRetryAfter("3", 0)).toBe(3000);
    expect(parseRetryAfter("Thu, 01 Jan 1970 00:00:10 GMT", 4000)).toBe(6000);
    expect(parseRetryAfter("soon", 0)).toBeUndefined();
  });
  it("waits longer each time up to a limit, and finally gives up", async () => {
    const clock = fakeClock();
    const backoff = new Backoff({ clock, random: steadyRandom });
    const failure = new Failure("registry_unavailable");
    for (let index = 0; index < 5; index += 1) await backoff.wait(new TransientFailure(failure));
    await expect(backoff.wait(new TransientFailure(failure))).rejects.toBe(failure);
    expect(clock.sleeps).toEqual([125, 250, 500, 1000, 2000]);
    backoff.reset();
    await backoff.wait(new TransientFailure(failure, 10 * 60_000));
    expect(clock.sleeps.at(-1)).toBe(60_000);
  });
});

describe("the token cache", () => {
  const createResponse = (
    url: string,
    status: number,
    body: string,
    challenge?: string,
  ): HttpResponse => ({
    status,
    url: new URL(url),
    body: (async function* () {
      yield Buffer.from(body);
    })(),
    header: () => challenge,
    headers: () => (challenge === undefined ? [] : [challenge]),
    discard: async () => undefined,
  });
  const make = (realm: string) => {
    const clock = fakeClock();
    const requests: HttpRequest[] = [];
    const client = {
      get: async (request: HttpRequest) => {
        requests.push(request);
        return createResponse(
          request.url.href,
          200,
          `{"token":"t${requests.length}","expires_in":60}`,
        );
      },
    };
    const authorizer = new Authorizer({
      client,
      clock,
      findLogin: async () => ({
        login: { username: "u", password: "p", origin: "of a test" },
        problems: [],
      }),
      repository: "a/b",
      signal: new AbortController().signal,
    });
    const challenge = createResponse(
      "https://r.example/v2/",
      401,
      "",
      `Bearer realm="${realm}",service="s"`,
    );
    return { clock, requests, authorizer, challenge };
  };
  it("requests one token for all layers, and a new one just before it expires", async () => {
    const { clock, requests, authorizer, challenge } = make("https://auth.example/token");
    expect(await authorizer.header()).toBeUndefined();
    const both = [1, 2].map(async () => await authorizer.renew(challenge, undefined));
    await Promise.all(both);
    expect(await authorizer.header()).toBe("Bearer t1");
    await authorizer.renew(challenge, undefined);
    expect(requests).toHaveLength(1);
    expect(requests[0]?.url.searchParams.get("scope")).toBe("repository:a/b:pull");
    clock.advance(54_000);
    expect(await authorizer.header()).toBe("Bearer t1");
    clock.advance(1_500);
    expect(await authorizer.header()).toBe("Bearer t2");
    await authorizer.renew(challenge, "Bearer t2");
    expect(await authorizer.header()).toBe("Bearer t3");
  });
  it("sends no password over http when the registry uses https", async () => {
    const { requests, authorizer, challenge } = make("http://auth.example/token");
    await expect(authorizer.renew(challenge, undefined)).rejects.toMatchObject({
      code: "registry_unavailable",
    });
    expect(requests).toHaveLength(0);
  });
});
