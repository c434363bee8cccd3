/** Runs in the near namespace: each kind of client connects to its own port of a host. */
import { createSecureContext } from "node:tls";
import { multiaddr } from "@multiformats/multiaddr";
import { createClient } from "../../src/client/api/client.ts";
import { openCubeService } from "../../src/cli/import-cubesandbox/service.ts";
import { realRandom as random } from "../../src/system/random.ts";
import { readProxies } from "../../src/system/outgoing/proxies.ts";
import { openOtlpTracer } from "../../src/daemon/host/tracing/otlp.ts";
import { createImageSource, type SourceOptions } from "../../src/images/source/source.ts";
import { Dialer } from "../../src/daemon/proxy/dialer.ts";
import { NameCache } from "../../src/daemon/proxy/name-cache.ts";
import { createBucketClient } from "../../src/daemon/start/bucket-client.ts";
import { createWebhookClient } from "../../src/daemon/start/webhook-client.ts";
import type { Log } from "../../src/domain/index.ts";
import { DataChannel } from "../../src/gossip/channels/fetching.ts";
import { tcpForMembers } from "../../src/gossip/libp2p/links.ts";
import { realClock as clock } from "../../src/system/clock.ts";

const [host = "", scratchDir = "", ports = ""] = process.argv.slice(2);
const ignore = () => undefined;
const log: Log = { debug: ignore, info: ignore, warn: ignore, error: ignore, child: () => log };
const { signal } = new AbortController();

const SETTINGS = { proxy: "", no_proxy: [], ca_file: "", registry_ca_file: "" };

function resolveImage(reference: string, options: SourceOptions = {}) {
  const platform = { os: "linux", architecture: "amd64" } as const;
  const source = createImageSource({ clock, random, log, options });
  return source.resolve(reference, { platform, scratchDir });
}

const throughProxy = (scheme: string) => (origin: string) =>
  resolveImage(`${scheme}://registry.test/a/b`, {
    proxies: readProxies({ ...SETTINGS, proxy: origin }, {}),
  });

const clients: Record<string, (origin: string, port: number) => unknown> = {
  async pull(origin) {
    const image = await resolveImage(`${origin}/a/b`);
    let size = 0;
    for await (const { length } of image.openLayer(0)) size += length;
    console.log(`pulled ${image.digest} ${size}`);
  },
  "registry with TLS": (_origin, port) => resolveImage(`https://${host}:${port}/a/b`),
  proxy: throughProxy("http"),
  tunnel: throughProxy("https"),
  webhook: (url) =>
    createWebhookClient({ config: SETTINGS, environment: {}, version: "1", clock, log }).post({
      url,
      headers: {},
      body: "{}",
    }),
  async bucket(origin) {
    const config = {
      bucket_url: `${origin}/bucket`,
      bucket_prefix: "test",
      bucket_region: "here",
      bucket_credentials_file: "",
      ...SETTINGS,
    };
    const environment = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "key" };
    const open = createBucketClient({ config, environment, signal, clock, random, log });
    await (await open()).list("");
  },
  traces(origin) {
    const target = { url: new URL(origin), protocol: "http/json" } as const;
    const tracer = openOtlpTracer(target, { nodeId: "a", version: "1", clock, log });
    tracer.record(tracer.begin(undefined), { name: "work", startMs: 1, attributes: {} });
    return tracer.close();
  },
  api: (origin) =>
    createClient({ origin, name: origin, dataDir: scratchDir }).call("GET /v1/nodes"),
  cubesandbox: (origin) => openCubeService(origin, signal).templates(),
  async guest(_origin, port) {
    const names = new NameCache(clock);
    const readTrust = async () => createSecureContext();
    const dialer = new Dialer({ clock, readTrust, names, proxiedNames: names });
    const route = { node: { mode: "open", allow: [], deny: [], hosts: [] } } as const;
    await dialer.connect(await dialer.resolve({ host, port }, route), route, {
      signal,
      onSocket: ignore,
    });
  },
  member(_origin, port) {
    const silent: object = Object.assign(() => undefined, {
      error: ignore,
      trace: ignore,
      newScope: () => silent,
    });
    const transport = tcpForMembers()({ logger: { forComponent: () => silent as never } });
    const upgrader = { upgradeOutbound: () => new Promise(ignore) } as never;
    return transport.dial(multiaddr(`/dns/${host}/tcp/${port}`), { signal, upgrader });
  },
  "data channel": (_origin, port) =>
    new DataChannel().open({ hosts: [host], port, id: "a", key: "00".repeat(32) }, ignore),
};

for (const [name, port] of Object.entries(JSON.parse(ports) as Record<string, number>)) {
  Promise.resolve(clients[name]!(`http://${host}:${port}`, port)).catch((error: unknown) =>
    console.log(`${name}: ${String(error)}`),
  );
}
process.stdin.resume().on("end", () => process.exit());
