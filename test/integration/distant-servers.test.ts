/** Every kind of client, with a server that is far away and also has an unreachable IPv6 address. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import { compileProgram } from "../../scripts/lib/program.mjs";
import { NAMES, openDistantNetwork } from "../support/distant-network.ts";
import { putImage, startFakeRegistry, type FakeRegistry } from "../support/fake-registry.ts";
import { scaled } from "../support/time-scale.ts";

const ROUND_TRIP_MS = 600;
/** Their servers never respond, so that the connections stay open. */
const WAITING = [
  ...["registry with TLS", "proxy", "tunnel", "webhook", "bucket", "traces"],
  ...["api", "cubesandbox", "guest", "member"],
];
/** A data channel needs no keepalive, because it ends when it is idle. */
const CLIENTS = ["pull", "data channel", ...WAITING];
const POLL = { timeout: scaled(15_000), interval: 250 };

let network: Awaited<ReturnType<typeof openDistantNetwork>>;
let registry: FakeRegistry;
let program: string;

beforeAll(async () => {
  program = await compileProgram("test/integration/distant-clients.ts");
  registry = await startFakeRegistry();
  network = await openDistantNetwork(ROUND_TRIP_MS);
});
afterAll(async () => {
  network.close();
  await registry.stop();
});

it.each([
  ["has no route", NAMES.withoutRoute, 8_000],
  ["drops packets", NAMES.dropping, 8_100],
])(
  "all clients connect, with keepalive, if IPv6 %s",
  async (_name, host, firstPort) => {
    const { digest, layers } = putImage(registry, [Buffer.alloc(20_000)]);
    const ports = Object.fromEntries(CLIENTS.map((name, at) => [name, firstPort + at]));
    const [connected, probed] = [new Set<string>(), new Set<string>()];
    const sockets: Socket[] = [];
    for (const [at, server] of (await network.listen(Object.values(ports))).entries()) {
      server.on("connection", (socket) => {
        connected.add(CLIENTS[at]!);
        sockets.push(socket.on("error", () => undefined));
        if (CLIENTS[at] !== "pull") return;
        const upstream = connect(Number(registry.host.split(":")[1]), "127.0.0.1");
        sockets.push(socket.pipe(upstream).on("error", () => undefined));
        upstream.pipe(socket);
      });
    }
    const command = [process.execPath, program, host, tmpdir(), JSON.stringify(ports)];
    const child = spawn("ip", ["netns", "exec", network.namespace, ...command], {
      stdio: ["pipe", "pipe", "inherit"],
    });
    const exited = once(child, "exit");
    onTestFinished(async () => {
      child.stdin.end();
      await exited;
      for (const socket of sockets) socket.destroy();
    });
    let output = "";
    child.stdout.on("data", (bytes: Buffer) => (output += bytes.toString()));

    const findUnprobed = () => {
      for (const name of WAITING.filter((one) => connected.has(one) && !probed.has(one)))
        if (/timer:\(keepalive,([45]\dsec|1min),/.test(network.listConnections(ports[name]!)))
          probed.add(name);
      return WAITING.filter((name) => !probed.has(name)).map((name) => `${name}, after: ${output}`);
    };
    await expect.poll(findUnprobed, POLL).toEqual([]);
    await expect.poll(() => [...connected].sort(), POLL).toEqual(CLIENTS.toSorted());
    const size = registry.blobs.get(layers[0]!)!.length;
    await expect.poll(() => output, POLL).toContain(`pulled ${digest} ${size}`);
  },
  scaled(60_000),
);
