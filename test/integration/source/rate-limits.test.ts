/** Registries that respond with 429, on a clock that skips the pauses. */
import { afterEach, beforeEach, expect, it } from "vitest";
import { createImageSource } from "../../../src/images/source/source.ts";
import type { ImageSource, RegistryWait } from "../../../src/domain/index.ts";
import { putImage, startFakeRegistry, type FakeRegistry } from "../../support/fake-registry.ts";
import { Pulls } from "../../support/pulls.ts";
import { steadyRandom } from "../../support/source-ports.ts";

let registry: FakeRegistry;
let pulls: Pulls;
let source: ImageSource;
beforeEach(async () => {
  [registry, pulls] = await Promise.all([startFakeRegistry(), Pulls.make()]);
  source = createImageSource({ clock: pulls.clock, random: steadyRandom, log: pulls.log });
  putImage(registry, [Buffer.from("layer")]);
});
afterEach(() => Promise.all([registry.stop(), pulls.remove()]));

const resolve = (options: Partial<Parameters<ImageSource["resolve"]>[1]> = {}, name = "a/b") =>
  source.resolve(`http://${registry.host}/${name}`, {
    platform: { os: "linux", architecture: "amd64" },
    scratchDir: pulls.dir,
    maxWaitMs: Infinity,
    ...options,
  });

/** Refuses the matching requests for this long. */
function limit(matches: (path: string, method?: string) => boolean, ms: number, headers = {}) {
  const end = pulls.clock.now() + ms;
  const before = registry.misbehave;
  registry.misbehave = (request, response, path) =>
    matches(path, request.method) && pulls.clock.now() < end
      ? (response.writeHead(429, headers).end(), true)
      : before(request, response, path);
}

const HOURS_6 = 6 * 3_600_000;
const isManifest = (path: string) => path.includes("/manifests/");

it("twenty pulls outlast a limit of six hours together, with one request after each pause", async () => {
  limit(isManifest, HOURS_6);
  const waits: (RegistryWait | undefined)[] = [];
  const images = await Promise.all([
    resolve({ onWait: (wait) => waits.push(wait) }),
    ...Array.from({ length: 19 }, () => resolve()),
  ]);
  await Promise.all(images.map((image) => image.close()));
  expect(Math.max(...pulls.clock.sleeps)).toBe(300_000);
  // Each pull's first and last request, the pauses that double, and one in five minutes.
  expect(registry.seen.filter(({ path }) => isManifest(path)).length).toBeLessThan(40 + 10 + 73);
  expect([waits[0]?.registry, waits.at(-1)]).toEqual([registry.host, undefined]);
});

it("the limit of a token server is waited for, at most ten minutes at a time", async () => {
  registry.misbehave = (request, response, path) => {
    if (path.startsWith("/token")) return (response.end('{"token":"t"}'), true);
    if (request.headers.authorization === "Bearer t") return false;
    const challenge = `Bearer realm="http://${registry.host}/token"`;
    return (response.writeHead(401, { "www-authenticate": challenge }).end(), true);
  };
  limit((path) => path.startsWith("/token"), 1_500_000, { "retry-after": "21600" });
  await (await resolve()).close();
  expect(pulls.clock.sleeps).toEqual([600_000, 600_000, 600_000]);
});

it("a limit on manifests delays neither layers nor another login", async () => {
  const image = await resolve();
  limit(isManifest, HOURS_6, { "retry-after": "500" });
  await expect(resolve({ maxWaitMs: 0 })).rejects.toMatchObject({
    code: "registry_unavailable",
    meta: { reason: "rate_limited", host: registry.host, retry_after_ms: 500_000 },
  });
  for await (const bytes of image.openLayer(0)) expect(bytes.length).toBeGreaterThan(0);
  await image.close();
  registry.misbehave = () => false;
  await (await resolve({ credentials: { username: "me", password: "p" } })).close();
  expect(pulls.clock.sleeps).toEqual([]);
});

it("a repository that is always refused does not hold up the others", async () => {
  limit((path) => path.startsWith("/v2/bad/"), Infinity);
  const stop = new AbortController();
  const waits = new Promise((onWait) => {
    resolve({ signal: stop.signal, onWait }, "bad").catch(() => undefined);
  });
  await waits;
  const image = await resolve();
  stop.abort();
  await image.close();
  expect(image.layers).toHaveLength(1);
});
