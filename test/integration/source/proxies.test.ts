/** Pulls images through the proxies that the environment names. */
import { createServer, request, type Server } from "node:http";
import { connect, type AddressInfo } from "node:net";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { Platform } from "../../../src/domain/index.ts";
import { readProxies } from "../../../src/system/outgoing/proxies.ts";
import { createImageSource } from "../../../src/images/source/source.ts";
import { putImage, startFakeRegistry, type FakeRegistry } from "../../support/fake-registry.ts";
import { fakeClock, recordingLog, steadyRandom } from "../../support/source-ports.ts";

const platform: Platform = { os: "linux", architecture: "amd64" };
let registry: FakeRegistry;
let proxy: Server;
let scratchDir: string;
/** Addresses and tunnels that were requested from the proxy. */
let requested: string[];

beforeEach(async () => {
  registry = await startFakeRegistry();
  scratchDir = await mkdtemp(join(tmpdir(), "tc-proxies-"));
  requested = [];
  const [host = "", port = ""] = registry.host.split(":");
  // Only the proxy can resolve `registry.test`.
  proxy = createServer((from, to) => {
    const url = new URL(from.url ?? "");
    requested.push(url.host);
    const options = { host, port, path: url.pathname, headers: from.headers };
    request(options, (response) => {
      to.writeHead(response.statusCode ?? 500, response.headers);
      response.pipe(to);
    }).end();
  });
  proxy.on("connect", (from, socket) => {
    requested.push(`CONNECT ${from.url ?? ""}`);
    const there = connect(Number(port), host, () => socket.write("HTTP/1.1 200 OK\r\n\r\n"));
    there.pipe(socket).pipe(there);
    there.on("error", () => socket.destroy());
    socket.on("error", () => there.destroy());
  });
  await new Promise<void>((resolve) => proxy.listen(0, "127.0.0.1", resolve));
});
afterEach(async () => {
  await registry.stop();
  proxy.closeAllConnections();
  await new Promise((resolve) => proxy.close(resolve));
  await rm(scratchDir, { recursive: true });
});

const proxyUrl = () => `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;

async function resolve(reference: string, environment: Record<string, string>) {
  const options = { proxies: readProxies({ proxy: "", no_proxy: [] }, environment) };
  const ports = { clock: fakeClock(), random: steadyRandom, log: recordingLog() };
  const image = await createImageSource({ ...ports, options }).resolve(reference, {
    platform,
    scratchDir,
  });
  await image.close();
  return image.digest;
}

test("a registry is reached through HTTP_PROXY, unless it is on this host", async () => {
  putImage(registry, [Buffer.from("layer")]);
  const environment = { HTTP_PROXY: proxyUrl() };
  const digest = await resolve("http://registry.test/a/b", environment);
  expect(new Set(requested)).toEqual(new Set(["registry.test"]));
  requested = [];
  expect(await resolve(`http://${registry.host}/a/b`, environment)).toBe(digest);
  expect(requested).toEqual([]);
});

test("HTTPS_PROXY gets a tunnel, and NO_PROXY names hosts without one", async () => {
  // An address of this host at which nothing listens, and which is not one of the usual two.
  const address = "127.0.0.2:1";
  const environment = { https_proxy: proxyUrl() };
  await expect(resolve(`https://${address}/a/b`, environment)).rejects.toThrow();
  expect(requested).toContain(`CONNECT ${address}`);
  requested = [];
  await expect(
    resolve(`https://${address}/a/b`, { ...environment, NO_PROXY: "127.0.0.2" }),
  ).rejects.toThrow();
  await expect(resolve(`http://${address}/a/b`, environment)).rejects.toThrow();
  expect(requested).toEqual([]);
});

test.for(["127.0.0.1:1", "me:hunter2@127.0.0.1:1", "http://me:hunter2#@127.0.0.1:1"])(
  "the proxy %s is refused by the name of its variable, without its password",
  async (HTTP_PROXY) => {
    await expect(resolve(`http://${registry.host}/a/b`, { HTTP_PROXY })).rejects.toThrow(
      /^HTTP_PROXY must be a URL (?!.*hunter2)/,
    );
  },
);
