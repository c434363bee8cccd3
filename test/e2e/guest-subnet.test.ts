/** A node gets another `guest_subnet` than the one with which its template was booted. */
import { afterAll, beforeAll, expect, it, onTestFinished } from "vitest";
import type { TestDaemon } from "../support/daemon.ts";
import { startWebDaemon } from "../support/guest-daemon.ts";
import { scaled } from "../support/time-scale.ts";
import { SUBNET, cli, openSubnetLab, reach, shell, tryCli } from "./setup/subnet-lab.ts";

let lab: Awaited<ReturnType<typeof openSubnetLab>>;
let daemon: TestDaemon;

beforeAll(async () => {
  lab = await openSubnetLab();
  const flags = ["--guest-subnet", SUBNET, "--guest-network-allow", "10.0.2.0/24,172.31.254.2:80"];
  ({ daemon } = await startWebDaemon(flags, { namespace: lab.namespace }));
  await cli(daemon, "sandbox run web --name one");
});
afterAll(async () => {
  lab.close();
  await daemon.remove();
});

const DIALLED = ["10.0.2.50", "10.0.2.2", "10.0.2.15", "172.31.254.2", "172.31.254.2:81", "a.test"];
const REACHED = ["10.0.2.50", "10.0.2.2", "10.0.2.15", "127.0.0.1", "none", "11.0.0.1"];

async function expectKeepalive(host: string, program: string): Promise<void> {
  await shell(daemon, "one", `busybox wget -qO- http://${host}/wait >/dev/null 2>&1 &`);
  const pattern = new RegExp(`users:.*\\("${program}.*timer:\\(keepalive,(\\d+sec|1min),`);
  const list = () => lab.run(`ss -Htnop state established dst ${host}:80`);
  await expect.poll(list, { timeout: scaled(20_000) }).toMatch(pattern);
}

it("a guest reaches real servers in 10.0.2.0/24, and its host and names in its own range", async () => {
  expect(await reach(daemon, "one", ...DIALLED)).toEqual(REACHED);
  const own = await shell(daemon, "one", "busybox hostname -i; busybox head -1 /etc/resolv.conf");
  expect(own).toBe("172.31.254.15\nnameserver 172.31.254.3");
  expect(await daemon.get("/v1/sandboxes/one")).toMatchObject({ guest_subnet: SUBNET });
  expect(await cli(daemon, "sandbox logs one")).toContain(
    'add "172.31.254.2:81" to guest_network_allow',
  );
});

it("QEMU's connections have keepalive", () => expectKeepalive("10.0.2.51", "qemu"));

it("the proxy reaches the same servers, and its connections have keepalive", async () => {
  onTestFinished(async () => {
    await cli(daemon, "sandbox egress one --clear");
  });
  await cli(daemon, "sandbox egress one --http", "allow GET other.test");
  expect(await reach(daemon, "one", ...DIALLED)).toEqual(REACHED);
  await expectKeepalive("10.0.2.52", "(node|templatecenter|MainThread)");
});

it("doctor warns while the host has a route or an address in the range", async () => {
  const diagnose = async () => (await tryCli(daemon, "doctor")).stdout;
  expect(await diagnose()).not.toContain("guest_subnet");
  for (const [command, said] of [
    ["route add 172.31.0.0/16 dev lo", "a route to 172.31.0.0/16 on lo"],
    ["addr add 172.31.254.9/32 dev lo", "the address 172.31.254.9 on lo"],
  ]) {
    lab.run(`ip ${command}`);
    onTestFinished(() => void lab.run(`ip ${command!.replace(" add ", " del ")}`));
    await expect
      .poll(diagnose, { timeout: scaled(30_000), interval: 1_000 })
      .toContain(`guests cannot reach ${SUBNET}, their own range, but this host has ${said}`);
  }
});
