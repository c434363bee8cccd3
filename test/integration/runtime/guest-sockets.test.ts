/** What a guest's programs see of the sockets that the filter makes, in the test's own namespace. */
import { execFileSync } from "node:child_process";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { waitFor } from "../../support/daemon.ts";
import {
  findFilters,
  LAB_PORTS,
  openNetworkLab,
  type NetworkLab,
} from "../../support/network-lab.ts";

let lab: NetworkLab;
let filter = 0;
beforeAll(async () => {
  lab = await openNetworkLab();
  await lab.boot("tpl", {});
  await lab.start("box", {});
  await lab.install("box", join(import.meta.dirname, "socket-client.c"), "/client");
});
// A test may have the filter replaced.
beforeEach(() => void ([filter = 0] = findFilters(join(lab.dir, "sandboxes/box"))));
afterAll(() => lab.close());

const { echo, reset, closed } = LAB_PORTS;
const run = async (script: string) => (await lab.run("box", script)).text.trim();
const inLab = (script: string) =>
  execFileSync("nsenter", ["-t", String(filter), "-n", "sh", "-ec", script], { encoding: "utf8" });
const countDescriptors = () => readdirSync(`/proc/${filter}/fd`).length;

describe.each([
  ["is passed to QEMU", {}],
  ["is relayed", { allow_internet_access: false, allow_out: ["*.example.com"] }],
])("a connection that %s", (_how, rules) => {
  beforeAll(() => lab.change("box", rules));

  test("carries all bytes both ways, also after the guest has closed its side", async () => {
    expect(await run(`/client tcp api.example.com ${echo} 12000000`)).toBe("12000000 right, end");
  });

  test("carries an urgent byte as an ordinary byte", async () => {
    expect(await run(`/client urgent api.example.com ${echo} 100`)).toBe("100 right, end");
  });

  test("fails at a closed port, and does not show a reset as an ordinary end", async () => {
    expect(await run(`/client tcp api.example.com ${closed} 100`)).toBe(
      "connect: Connection refused",
    );
    expect(await run(`/client tcp api.example.com ${reset} 100`)).toBe(
      "0 right, Connection reset by peer",
    );
  });

  test.each([
    [echo, "300000 right, end"],
    [closed, "connect: Connection refused"],
  ])("waits for a distant server to decide (port %i)", async (port, result) => {
    inLab(`ip link add far type veth peer name other; ip link set far up; ip link set other up
      ip route add 203.0.113.77 dev far; ip neigh add 203.0.113.77 lladdr 02:00:00:00:00:01 dev far`);
    onTestFinished(() => void inLab("ip link del far"));
    const running = run(`/client tcp far.example.com ${port} 300000`);
    await waitFor("the filter's SYN", () => inLab("ss -Htn state syn-sent") !== "");
    expect(await run("busybox netstat -tn")).toContain("SYN_SENT");
    inLab("ip addr add 203.0.113.77/32 dev far");
    expect(await running).toBe(result);
  });

  test("leaves no descriptor in the filter", async () => {
    const before = countDescriptors();
    const clients = [echo, reset, closed].map(
      (port) => `/client tcp api.example.com ${port} 100 &`,
    );
    const text = await run(`for n in 1 2 3 4 5 6 7 8; do ${clients.join(" ")} done; wait`);
    expect(text.match(/100 right, end/g)).toHaveLength(8);
    await waitFor("the descriptors to be closed", () => countDescriptors() <= before);
  });
});

describe("a guest without rules", () => {
  beforeAll(async () => {
    await lab.change("box", {});
    await waitFor("its IPv6 address", async () =>
      /fec0.* 00 +eth0/.test(await run("cat /proc/net/if_inet6")),
    );
  });

  test.each([
    ["198.51.100.7", 0],
    ["198.51.100.7", 65_507],
    ["10.0.2.2", 100],
    ["2001:db8::7", 30_000],
  ])("exchanges a datagram with %s, of %i bytes", async (host, bytes) => {
    expect(await run(`/client udp ${host} ${echo} ${bytes}`)).toBe(`${bytes} right, end`);
  });

  test.each([
    [`udp 198.51.100.7 ${closed}`, "Connection refused"],
    [`udp 10.0.2.2 ${closed}`, "Connection refused"],
    [`udp 2001:db8::7 ${closed}`, "Connection refused"],
    [`expiring 198.51.100.7 ${echo}`, "Host is unreachable"],
  ])("learns why a datagram has failed: %s", async (words, error) => {
    expect(await run(`/client ${words} 10`)).toBe(`0 right, ${error}`);
  });

  test.each(["198.51.100.7", "-s 60000 198.51.100.7", "10.0.2.2", "2001:db8::7", "fec0::2"])(
    "pings %s",
    async (words) => {
      expect(await run(`busybox ping -c 1 ${words}`)).toContain("1 packets received");
    },
  );

  test("asks its name server by TCP", async () => {
    expect(await run("/client dns 10.0.2.3 53 51")).toBe("198.51.100.7");
  });

  test("follows a change of the host's name server", async () => {
    const resolves = async () =>
      (await run("busybox timeout 2 /client udp api.example.com 7 1")) === "1 right, end";
    writeFileSync(join(lab.dir, "resolv.conf"), "nameserver 198.51.100.54\n");
    inLab("ip addr del 198.51.100.53/32 dev lo");
    onTestFinished(async () => {
      inLab("ip addr add 198.51.100.53/32 dev lo");
      writeFileSync(join(lab.dir, "resolv.conf"), "nameserver 198.51.100.53\n");
      await expect.poll(() => run("/client dns 10.0.2.3 53 51")).toBe("198.51.100.7");
    });
    await expect.poll(resolves).toBe(true);
  });
});

test("a relayed download does not look complete when its filter is killed", async () => {
  const rules = { allow_internet_access: false, allow_out: ["other.example.com"] };
  await lab.change("box", rules);
  const running = run("/client tcp other.example.com 81 1000000");
  await waitFor(
    "the end of the request",
    () => inLab("ss -Htn state close-wait sport = :81") !== "",
  );
  process.kill(filter, "SIGKILL");
  // These rules would pass the packet that ends the download.
  await lab.change("box", {});
  expect(await running).toMatch(/Connection reset by peer$/);
});
