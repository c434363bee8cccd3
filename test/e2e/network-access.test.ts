/** What containers reach as their networks change, in a namespace with a mock server. */
import { createServer } from "node:http";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { startCli } from "../support/cli-process.ts";
import { type TestDaemon, waitFor } from "../support/daemon.ts";
import { BOX, DockerUser, writeArchive } from "../support/docker.ts";
import { startMember, startWebDaemon } from "../support/guest-daemon.ts";
import { openSmallInternet } from "../support/small-internet.ts";

const HOSTS = ["11.0.0.1", "11.0.0.2"] as const;
const [ALLOWED] = HOSTS;
const user = new DockerUser();
const { own, docker } = user;
let internet: Awaited<ReturnType<typeof openSmallInternet>>;
let a: TestDaemon;
const others: TestDaemon[] = [];

beforeAll(async () => {
  const mock = createServer((_request, response) => response.end("mock"));
  internet = await openSmallInternet({ 80: mock, 81: mock });
  const flags = ["--guest-network-allow", "10.0.2.2:80"];
  ({ daemon: a } = await startWebDaemon(flags, { namespace: internet.namespace }));
  // Only the daemon's socket is reachable from outside the namespace.
  user.start = async (line, ...last) =>
    startCli(await buildExecutable(), ["--data-dir", a.dataDir, ...line.split(" "), ...last], {
      env: user.env,
    });
  await Promise.all([user.startApi(), writeArchive(user.dir)]);
  await docker("load -i box.tar");
  await docker("network create gateway");
  await docker("network create --internal inner");
});
afterAll(async () => {
  await user.close();
  for (const member of others) await member.remove();
  await a.remove();
  internet.close();
});

async function listReached(name = "box"): Promise<string[]> {
  const steps = HOSTS.map((host) => `busybox wget -qO /dev/null ${host} 2>&- && echo ${host};`);
  return (await docker(`exec ${name} sh -c`, `${steps.join(" ")} true`))
    .split("\n")
    .filter(Boolean);
}

async function setRules(allow_out?: string[]): Promise<void> {
  const rules = { allow_internet_access: false, allow_out };
  expect((await a.request("PUT", "/v1/sandboxes/box/network", rules)).status).toBe(200);
}

test("a container reaches only what both its networks and its rules allow", async () => {
  await docker("network create outer");
  await docker(`run -d --name box --network outer ${BOX} sleep 9999`);
  expect(await listReached()).toEqual(HOSTS);
  await docker("network disconnect outer box");
  expect(await listReached()).toEqual([]);
  await docker("network connect inner box");
  expect(await listReached()).toEqual([]);
  await own("network connect outer box");
  expect(await listReached()).toEqual(HOSTS);

  // Connect and disconnect leave a sandbox's rules alone, and rules give no way out.
  await setRules();
  for (const step of ["disconnect outer", "connect outer", "disconnect inner"]) {
    await docker(`network ${step} box`);
    expect(await listReached()).toEqual([]);
  }
  await docker("network disconnect outer box");
  await setRules([ALLOWED]);
  expect(await listReached()).toEqual([]);
  await docker("network connect outer box");
  expect(await listReached()).toEqual([ALLOWED]);

  // A change reaches a paused container, its fork, and a stopped container.
  for (const step of ["pause", "network disconnect outer", "unpause"]) await docker(`${step} box`);
  expect(await listReached()).toEqual([]);
  const fork = /sb-\w+/.exec(await own("sandbox fork box"))![0];
  expect(await listReached(fork)).toEqual([]);
  await docker(`network connect outer ${fork}`);
  expect(await listReached(fork)).toEqual([ALLOWED]);
  await docker(`rm -f ${fork}`);
  for (const step of ["kill", "network connect outer", "start"]) await docker(`${step} box`);
  expect(await listReached()).toEqual([ALLOWED]);

  // Only a running container keeps a network, and a stopped one loses its way out.
  await user.expectFailure("network rm outer", 1, "active endpoints");
  await docker("kill box");
  await docker("network rm outer");
  await docker("start box");
  expect(await listReached()).toEqual([]);

  // Rules and owners survive a move, and a silent node's container keeps its network.
  // The third node keeps the quorum.
  for (const id of ["b", "c"])
    others.push(await startMember(a, id, { namespace: internet.namespace }));
  await docker("network create later");
  await own("sandbox move box b");
  expect(await listReached()).toEqual([]);
  await docker("network connect later box");
  expect(await listReached()).toEqual([ALLOWED]);

  const owner = { client: "ci", id: "7" };
  await a.request("POST", "/v1/volumes", { name: "cache", size_bytes: 2 ** 24, owner });
  await own("volume move cache b");
  await docker("kill box");
  await waitFor(
    "three voters",
    async () =>
      ((await a.get("/v1/cluster"))["quorum"] as { voters: string[] }).voters.length === 3,
  );
  await others[0]!.stop();
  onTestFinished(async () => {
    await others[0]!.start();
  });
  await waitFor("b to be down", async () =>
    (await a.items("/v1/nodes")).some(({ healthy }) => !healthy),
  );
  expect(await a.items("/v1/volumes?owner=ci:7")).toMatchObject([{ owner, unreachable: true }]);
  expect(await a.items("/v1/volumes?owner=ci:8")).toEqual([]);
  await user.expectFailure("network rm later", 1, "box (node b does not respond)");
  expect(await a.items("/v1/networks?owner=docker")).toMatchObject([
    { name: "gateway" },
    { name: "inner" },
    { name: "later" },
  ]);
});

test("a command's first request meets its HTTP rules, and the log has its first output", async () => {
  const script = `busybox wget -qO- http://site.test/; busybox wget -qO- http://site.test/admin 2>&1; true`;
  expect(
    await own(
      "run --rm --cpus 1 -m 160m --http",
      "deny http://site.test/admin",
      BOX,
      "sh",
      "-c",
      script,
    ),
  ).toMatch(/^mock.*403/);
  await docker(`run -d --name talker ${BOX} sh -c`, "echo first; : >/written; sleep 9999");
  await docker("exec talker sh -c", "until [ -e /written ]; do :; done");
  expect(await docker("logs talker")).toBe("first");
  await docker("rm -f talker");
});

test.each([
  ["docker", "gateway", "mock"],
  ["docker", "inner", "refused"],
  ["own", "gateway", "mock"],
] as const)(
  "host-gateway opens only what the rules allow: %s client, %s network",
  async (client, network, first) => {
    const output = await user[client](
      `run --rm -m 160m --network ${network} --add-host node.test:host-gateway ${BOX} sh -c`,
      "for port in 80 81; do busybox wget -qO- node.test:$port && echo || echo refused; done",
    );
    expect(output.trim().split("\n")).toEqual([first, "refused"]);
  },
);
