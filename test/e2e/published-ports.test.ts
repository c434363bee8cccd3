/** Published ports, with PostgreSQL, Redis and a UDP server. */
import { randomBytes } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { connect } from "node:net";
import { networkInterfaces } from "node:os";
import { fileURLToPath } from "node:url";
import { execa } from "execa";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { assembleServicesImage } from "../../scripts/lib/services-image.mjs";
import { BOX, DockerUser } from "../support/docker.ts";
import { scaled } from "../support/time-scale.ts";
import { useDockerNode } from "./setup/docker-node.ts";

const user = new DockerUser();
const { docker, own, expectFailure } = user;
useDockerNode(user);

const LOOPBACKS = networkInterfaces()
  ["lo"]!.map(({ address }) => address)
  .filter((address) => ["127.0.0.1", "::1"].includes(address));
const WAIT = { timeout: scaled(60_000), interval: 500 };
const REFUSED = "password authentication failed";

beforeAll(async () => {
  const archive = `docker-archive:${user.dir}/services.tar:services`;
  await execa("skopeo", ["copy", await assembleServicesImage(), archive]);
  await docker("load -i services.tar");
  await docker("build -t db", fileURLToPath(new URL("../fixtures/ports", import.meta.url)));
  await docker("network create --internal --subnet 172.30.0.0/24 inner");
}, scaled(600_000));

const findPort = async (name: string, port: string) =>
  Number(/^127\.0\.0\.1:(\d+)$/.exec(await docker(`port ${name} ${port}`))![1]);

/** Returns what the server sends until it closes or resets the connection. */
function exchange(port: number, request: string, host = "127.0.0.1"): Promise<string> {
  let text = "";
  const socket = connect(port, host).on("error", () => undefined);
  socket.on("data", (bytes) => (text += bytes.toString())).write(request);
  return new Promise((resolve) => socket.on("close", () => resolve(text)));
}

/** Speaks PostgreSQL's protocol. A server that has let the client in names its `server_version`. */
function logIn(port: number, password: string, host?: string): Promise<string> {
  const toMessage = (type: string, body: string) =>
    `${type}\0\0\0${String.fromCharCode(body.length + 4)}${body}`;
  const start = toMessage("", "\0\x03\0\0user\0postgres\0\0");
  return exchange(port, start + toMessage("p", `${password}\0`) + toMessage("X", ""), host);
}

function openClient(port: number, host = "127.0.0.1") {
  const socket = createSocket(host === "::1" ? "udp6" : "udp4");
  onTestFinished(() => void socket.close());
  return async (datagram: string | Buffer): Promise<Buffer> => {
    socket.send(datagram, port, host);
    const signal = AbortSignal.timeout(scaled(5_000));
    return ((await once(socket, "message", { signal })) as [Buffer])[0];
  };
}

const askSource = async (port: number) => String(await openClient(port)("who")).split(":")[0];

test("a published PostgreSQL asks for the password, while port-forward stays local", async () => {
  await docker("run -d --name db -m 256m -p 5432 -p 7/udp db");
  const port = await findPort("db", "5432");
  await expect.poll(() => logIn(port, "right"), WAIT).toContain("server_version");
  for (const host of LOOPBACKS) expect(await logIn(port, "wrong", host)).toContain(REFUSED);

  const forward = await user.start("port-forward db :5432");
  onTestFinished(() => void forward.child.kill());
  const [line] = (await once(forward.child.stdout!, "data")) as [Buffer];
  const local = Number(/:(\d+) to/.exec(String(line))![1]);
  expect(await logIn(local, "wrong")).toContain("server_version");
});

test("datagrams keep their boundaries, and each client gets its own responses", async () => {
  const port = await findPort("db", "7/udp");
  expect(await docker("ps --format {{.Ports}}")).toContain(`127.0.0.1:${port}->7/udp`);
  const clients = [...LOOPBACKS, ...LOOPBACKS].map((host) => openClient(port, host));
  const listSources = () => Promise.all(clients.map(async (ask) => String(await ask("who"))));
  const sources = await listSources();
  expect(new Set(sources).size).toBe(clients.length);
  expect(sources[0]).toMatch(/^10\.0\.2\.1:/);
  for (const size of [0, 1, 1_500, 9_000]) {
    const sent = clients.map(() => randomBytes(size));
    expect(await Promise.all(clients.map((ask, index) => ask(sent[index]!)))).toEqual(sent);
  }
  const largest = randomBytes(65_507);
  expect(largest.equals(await clients[0]!(largest))).toBe(true);
  expect(await listSources()).toEqual(sources);
});

test("many clients take a bounded number of sockets, and an active client keeps its own", async () => {
  const port = await findPort("db", "7/udp");
  const steady = openClient(port);
  const source = await steady("who");
  for (let round = 0; round < 24; round++) {
    await Promise.all(Array.from({ length: 50 }, () => openClient(port)("hello")));
    expect(await steady("who")).toEqual(source);
  }
  expect(await docker("exec db grep -c 0102000A: /proc/net/udp")).toBe("1024");
});

test("ports work again after a pause, and after a restart of docker-api", async () => {
  const [tcp, udp] = [await findPort("db", "5432"), await findPort("db", "7/udp")];
  await docker("pause db");
  await docker("unpause db");
  await expect.poll(() => askSource(udp), WAIT).toBe("10.0.2.1");
  await user.killApi();
  await user.startApi();
  expect(await askSource(udp)).toBe("10.0.2.1");
  expect(await logIn(tcp, "wrong")).toContain(REFUSED);
  await expectFailure(`run --rm -p ${udp}:7/udp ${BOX}`, 125, "port is already allocated");
  await docker("rm -f db");
});

test("in a network, clients come from its gateway, and the loopback is not published", async () => {
  await docker(
    "run -d --name cache --network inner -p 6379-6380 -p 7-8/udp db sh -c",
    `set -- $(hostname -i); udp-echo $1 7 & udp-echo 0.0.0.0 8 &
    redis-server --port 6380 --bind 127.0.0.1 & redis-server --bind $1`,
  );
  const ping = async (port: string) => exchange(await findPort("cache", port), "PING\r\nQUIT\r\n");
  await expect.poll(() => docker("exec cache redis-cli -p 6380 ping"), WAIT).toBe("PONG");
  await expect.poll(() => ping("6379"), WAIT).toContain("protected mode");
  expect(await ping("6380")).toBe("");
  expect(await askSource(await findPort("cache", "7/udp"))).toBe("172.30.0.1");
  const port = await findPort("cache", "8/udp");
  expect(await askSource(port)).toBe("172.30.0.1");
  await docker("network disconnect inner cache");
  await expect.poll(() => askSource(port), WAIT).toBe("10.0.2.1");
  await docker("rm -f cache");
});

test("a range of host ports gives a port that is free at the start", async () => {
  await docker(`run -d --name first -p 80 ${BOX}`);
  const taken = await findPort("first", "80");
  const range = `${taken}-${Math.min(taken + 50, 65_535)}`;
  await docker(`run -d --name second -p ${range}:80 ${BOX} httpd -f -h /data`);
  const port = await findPort("second", "80");
  expect(port).toBeGreaterThan(taken);
  expect(port).toBeLessThanOrEqual(taken + 50);
  expect(await docker("inspect second -f {{.HostConfig.PortBindings}}")).toContain(range);
  await docker("rm -f first");
  await user.killApi();
  await user.startApi();
  await expect.poll(() => exchange(port, "GET / HTTP/1.0\r\n\r\n"), WAIT).toContain("the image");
  await docker("rm -f second");
  await expectFailure(`run -p 80/sctp ${BOX}`, 125, "80/sctp is not supported");
});

test("the PostgreSQL of run -p asks for the password", async () => {
  const { ports } = JSON.parse(await own("run -d --json --name pg -m 256m -p 5432 db"));
  await expect.poll(() => logIn(ports[5432].port, "wrong"), WAIT).toContain(REFUSED);
  await own("rm -f pg");
});
