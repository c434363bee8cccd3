/** Published TCP and UDP ports of `docker-api` and `run`. */
import { randomBytes } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { BOX, DockerUser } from "../support/docker.ts";
import { scaled } from "../support/time-scale.ts";
import { LOOPBACKS, WAIT, exchange, usePortNode } from "./setup/port-node.ts";

const user = new DockerUser();
const { findPort } = usePortNode(user);
const { docker, own, expectFailure } = user;

const FILES = {
  Dockerfile: `FROM ${BOX}
COPY . /cgi-bin/
EXPOSE 80 7/udp
CMD httpd; /cgi-bin/echo 0.0.0.0 7`,
  who: "#!/bin/sh\nprintf 'content-type: text/plain\\r\\n\\r\\n%s' $REMOTE_ADDR\n",
};

beforeAll(async () => {
  const dir = join(user.dir, "servers");
  mkdirSync(dir);
  for (const [name, text] of Object.entries(FILES))
    writeFileSync(join(dir, name), text, { mode: 0o755 });
  const source = join(import.meta.dirname, "../fixtures/udp-echo.c");
  await execa("gcc", ["-static", "-o", join(dir, "echo"), source]);
  await docker("build -t servers servers");
  await docker("network create --internal --subnet 172.30.0.0/24 inner");
});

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
const askTcpSource = async (port: number, host?: string) =>
  /([\d.]+)\]?$/.exec(await exchange(port, "GET /cgi-bin/who HTTP/1.0\r\n\r\n", host))?.[1];

test("-P publishes TCP and UDP ports for many clients, through a pause and a restart", async () => {
  await docker("run -d --name site -P servers");
  const [tcp, udp] = [await findPort("site", "80"), await findPort("site", "7/udp")];
  await expect.poll(() => askSource(udp), WAIT).toBe("10.0.2.1");
  for (const host of LOOPBACKS) expect(await askTcpSource(tcp, host)).toBe("10.0.2.1");

  // Datagrams keep their boundaries, and each client gets its own responses.
  expect(await docker("ps --format {{.Ports}}")).toContain(`127.0.0.1:${udp}->7/udp`);
  const clients = [...LOOPBACKS, ...LOOPBACKS].map((host) => openClient(udp, host));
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

  // Many clients take a bounded number of sockets, and an active client keeps its own.
  const steady = openClient(udp);
  const source = await steady("who");
  for (let round = 0; round < 24; round++) {
    await Promise.all(Array.from({ length: 50 }, () => openClient(udp)("hello")));
    expect(await steady("who")).toEqual(source);
  }
  const sockets = Number(await docker("exec site busybox grep -c 0102000A: /proc/net/udp"));
  expect(sockets).toBeGreaterThanOrEqual(1_024);
  // The limit is one of each address, and ::1 may still have two of the earlier clients.
  expect(sockets).toBeLessThanOrEqual(1_026);

  // Ports work again after a pause, and after a restart of docker-api.
  await docker("pause site");
  await docker("unpause site");
  await expect.poll(() => askSource(udp), WAIT).toBe("10.0.2.1");
  await user.killApi();
  await user.startApi();
  expect(await askSource(udp)).toBe("10.0.2.1");
  expect(await askTcpSource(tcp)).toBe("10.0.2.1");
  await expectFailure(`run --rm -p ${udp}:7/udp ${BOX}`, 125, "port is already allocated");
  await docker("rm -f site");
});

test("in a network, clients come from its gateway, and the loopback is not published", async () => {
  await docker(
    "run -d --name member --network inner -p 80-81 -p 7-8/udp servers sh -ec",
    `set -- $(hostname -i); httpd -p $1:80; httpd -p 127.0.0.1:81
    /cgi-bin/echo $1 7 & /cgi-bin/echo 0.0.0.0 8`,
  );
  const [named, any] = [await findPort("member", "7/udp"), await findPort("member", "8/udp")];
  for (const port of [named, any])
    await expect.poll(() => askSource(port), WAIT).toBe("172.30.0.1");
  expect(await askTcpSource(await findPort("member", "80"))).toBe("172.30.0.1");
  expect(await askTcpSource(await findPort("member", "81"))).toBeUndefined();
  await docker("network disconnect inner member");
  await expect.poll(() => askSource(any), WAIT).toBe("10.0.2.1");
  await docker("rm -f member");
});

test("datagrams reach a server at any one of its container's addresses", async () => {
  await docker("network create --internal --subnet 172.30.1.0/24 other");
  await docker("run -d --name both -p 7-9/udp servers /cgi-bin/echo 10.0.2.15 7");
  await docker("network connect inner both");
  await docker("network connect --ip 172.30.1.9 other both");
  await docker("exec -d both /cgi-bin/echo 172.30.1.9 8");
  await docker("exec -d both /cgi-bin/echo 0.0.0.0 9");
  const sources = { "7/udp": "10.0.2.1", "8/udp": "172.30.1.1", "9/udp": "172.30.0.1" };
  for (const [key, source] of Object.entries(sources)) {
    const port = await findPort("both", key);
    await expect.poll(() => askSource(port), WAIT).toBe(source);
  }
  await docker("rm -f both");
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

test("an image that exposes large ranges runs, but cannot publish them all", async () => {
  const text = `FROM ${BOX}\nEXPOSE 80 10000-20000/udp 30000-40000`;
  expect(await user.attempt("build -t wide -", [], text)).toMatchObject({ exitCode: 0 });
  const listExposed = async (name: string) =>
    JSON.parse(await docker("inspect -f", "{{json .Config.ExposedPorts}}", name)) as object;
  const exposed = await listExposed("wide");
  expect(Object.keys(exposed)).toHaveLength(20_003);
  await docker("run -d --name ranges -p 80 wide");
  await docker("update --restart always ranges");
  expect(await listExposed("ranges")).toEqual(exposed);
  expect(await docker("ps --format {{.Names}} -f expose=20000/udp")).toBe("ranges");
  await docker("commit ranges committed");
  expect(await listExposed("committed")).toEqual(exposed);
  await docker("rm -f ranges");

  // Too many published ports are refused with their number, and nothing stays.
  const mounts = `-v unused:/data -v ${join(user.dir, "unused")}:/bind`;
  await expectFailure(`create ${mounts} -P wide`, 1, "20003 published");
  await expectFailure(
    `create ${mounts} -p 10000-11000:10000-11000/udp ${BOX}`,
    1,
    "1001 published",
  );
  expect(await own("ps -aq")).toBe("");
  expect(await docker("volume ls -q")).toBe("");
  expect(existsSync(join(user.dir, "unused"))).toBe(false);
  await docker("rm", await docker(`create -p 10000-10499:10000-10499/udp ${BOX}`));
});

test("run publishes ports on this machine, and frees them while its sandbox is stopped", async () => {
  const run = async (options: string) =>
    (await user.start(`run -d -m 160m ${options} servers`)).ended;
  const { stderr } = await run("--name own --network inner -p 80 -p 7/udp --publish-here 80");
  const [ofNode = 0, udp = 0, tcp = 0] = [...stderr.matchAll(/is at 127\.0\.0\.1:(\d+)/g)].map(
    ([, port]) => Number(port),
  );
  expect(tcp, stderr).toBeGreaterThan(0);
  await expect.poll(() => askSource(udp), WAIT).toBe("172.30.0.1");
  expect(await askTcpSource(tcp)).toBe("172.30.0.1");
  expect(await askTcpSource(ofNode)).toBe("10.0.2.2");
  expect((await run(`--name late -p ${udp}:7/udp`)).stderr).toContain("cannot publish port 7");
  expect(await own("ps -a")).not.toMatch(/\blate\b/);

  const bindPort = async () => {
    const socket = createSocket("udp4").bind(udp, "127.0.0.1");
    return once(socket, "listening").finally(() => socket.close());
  };
  await own("stop -t 0 own");
  await expect.poll(bindPort, WAIT).toEqual([]);
  await own("start own");
  await expect.poll(() => askSource(udp), WAIT).toBe("172.30.0.1");
  await own("rm -f own");
  await expect.poll(bindPort, WAIT).toEqual([]);
});
