/** `host-gateway`, in a namespace with mock servers. */
import { createServer } from "node:http";
import { afterAll, beforeAll, expect, test } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { startCli } from "../support/cli-process.ts";
import type { TestDaemon } from "../support/daemon.ts";
import { BOX, DockerUser, writeArchive } from "../support/docker.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { openSmallInternet } from "../support/small-internet.ts";

const user = new DockerUser();
let internet: Awaited<ReturnType<typeof openSmallInternet>>;
let daemon: TestDaemon;

beforeAll(async () => {
  const mock = createServer((_request, response) => response.end("reached\n"));
  internet = await openSmallInternet({ 80: mock, 81: mock });
  const flags = ["--guest-network-allow", "10.0.2.2:80", "--p2p-listen", "/ip4/127.0.0.1/tcp/0"];
  daemon = await guestDaemon(flags, { namespace: internet.namespace });
  await daemon.start();
  // Only the daemon's socket is reachable from outside the namespace.
  user.start = async (line, ...last) =>
    startCli(await buildExecutable(), ["--data-dir", daemon.dataDir, ...line.split(" "), ...last], {
      env: user.env,
    });
  await Promise.all([user.startApi(), writeArchive(user.dir)]);
  await user.docker("load -i box.tar");
  await user.docker("network create outer");
  await user.docker("network create --internal inner");
});
afterAll(async () => {
  await user.close();
  await daemon.remove();
  internet.close();
});

test.each([
  ["docker", "outer", "reached"],
  ["docker", "inner", "refused"],
  ["own", "outer", "reached"],
] as const)(
  "host-gateway opens only what the rules allow: %s client, %s network",
  async (client, network, first) => {
    const output = await user[client](
      `run --rm -m 160m --network ${network} --add-host node.test:host-gateway ${BOX} sh -c`,
      "for port in 80 81; do busybox wget -qO- node.test:$port || echo refused; done",
    );
    expect(output.trim().split("\n")).toEqual([first, "refused"]);
  },
);
