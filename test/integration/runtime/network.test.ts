/** Real guests with network rules, in a namespace with servers that the test has set up. */
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { release } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, describe, expect, test, onTestFinished } from "vitest";
import { waitFor, processesBelow } from "../../support/daemon.ts";
import { findFilters, openNetworkLab, type NetworkLab } from "../../support/network-lab.ts";

let lab: NetworkLab;
const started = new Set<string>();
beforeAll(async () => {
  lab = await openNetworkLab();
  await lab.boot("tpl", {});
});
afterEach(async () => {
  for (const id of started) await lab.stop(id);
  started.clear();
  await lab.setNode({});
});
afterAll(() => lab.close());

const start = async (id: string, ...how: [Parameters<NetworkLab["start"]>[1], string?]) => {
  started.add(id);
  await lab.start(id, ...how);
};
/** Lists those of the servers that the guest reaches. */
async function reached(id: string, hosts: readonly string[]): Promise<string[]> {
  const asks = hosts.map((host) => `busybox timeout 10 wget -q -O - http://${host}/ 2>/dev/null`);
  const { text } = await lab.run(id, `${asks.join("; ")}; true`);
  return text.split("\n").slice(0, -1);
}
const canPing = async (id: string, host: string) =>
  (await lab.run(id, `busybox ping -c 1 -W 2 ${host}`)).code === 0;
const SERVERS = ["198.51.100.7", "198.51.100.8", "203.0.113.9"];

const filtersOf = (id: string): number[] => findFilters(join(lab.dir, "sandboxes", id));

describe("a guest", () => {
  test("without rules reaches everything but the host ports of sandboxes", async () => {
    await start("open", {});
    expect(await reached("open", [...SERVERS, "10.0.2.2"])).toEqual([...SERVERS, "127.0.0.1"]);
    await start("neighbour", "isolated");
    const ports = [await lab.port("neighbour"), await lab.port("open")];
    expect(
      await reached(
        "open",
        ports.map((port) => `10.0.2.2:${port}/note?`),
      ),
    ).toEqual([]);
    expect(await lab.ask("neighbour")).toBe("as built\n");
  });

  test.each([
    ["its second name server, while the first is down", ["198.51.100.8", "198.51.100.53"]],
    ["a name server that has only IPv6", ["2001:db8::7"]],
  ])("reaches an allowed domain by %s", async (_name, servers) => {
    const path = join(lab.dir, "resolv.conf");
    const before = readFileSync(path);
    onTestFinished(() => writeFileSync(path, before));
    writeFileSync(path, servers.map((address) => `nameserver ${address}\n`).join(""));
    await lab.setNode({ mode: "internet", allow: ["*.example.com:80"] });
    await start("asking", {});
    await expect.poll(() => reached("asking", ["api.example.com"])).toEqual(["198.51.100.7"]);
    expect(await reached("asking", ["example.org", "198.51.100.8"])).toEqual([]);
  });

  test("gets 1,024 UDP ports of the host, and can then still connect and be saved", async () => {
    await start("busy", {});
    const [pid] = await processesBelow(join(lab.dir, "sandboxes"));
    const listPorts = () =>
      [...readFileSync(`/proc/${pid}/net/udp`, "utf8").matchAll(/^ *\d+: \w+:(\w+)/gm)].map(
        ([, port = ""]) => parseInt(port, 16),
      );
    const before = listPorts();
    await lab.install("busy", join(import.meta.dirname, "udp-flows.c"), "/flows");
    expect(await lab.run("busy", "/flows")).toEqual({ code: 0, text: "" });
    expect(await reached("busy", SERVERS)).toEqual(SERVERS);
    expect(listPorts()).toHaveLength(before.length + 1_024);
    const upper = listPorts().filter((port) => port > 46_883 && !before.includes(port));
    const [major = 0, minor = 0] = release().split(".").map(Number);
    // Earlier kernels cannot narrow a socket's range of ports.
    expect(upper.length <= 32).toBe(major * 100 + minor >= 603);
    await lab.snapshot("busy", "of-busy");
  });

  test("on a node with internet resolves names, and reaches the listed domains", async () => {
    await lab.warm("tpl", {});
    // None of the lab's addresses is public.
    await lab.setNode({ mode: "internet", allow: ["*.example.com:80"], hosts: [] });
    await start("listed", {});
    const names = ["api.example.com", "example.org", "198.51.100.8", "10.0.2.2"];
    expect(await reached("listed", names)).toEqual(["198.51.100.7"]);
    await waitFor("the refusal in its log", async () =>
      (await lab.log("listed")).includes('add "203.0.113.9:80" to guest_network_allow'),
    );
  });

  test("does not reach a denied address or network, by TCP, UDP or ping", async () => {
    await start("some", { deny_out: ["198.51.100.8", "203.0.113.0/24", "198.51.100.53"] });
    expect(await reached("some", [...SERVERS, "10.0.2.2"])).toEqual([SERVERS[0], "127.0.0.1"]);
    expect(await canPing("some", "198.51.100.7")).toBe(true);
    expect(await canPing("some", "203.0.113.9")).toBe(false);
    const ask = (server: string) =>
      lab.run("some", `busybox nslookup -type=a example.org ${server}`);
    expect((await ask("10.0.2.3")).text).toContain("203.0.113.9");
    expect((await ask("198.51.100.53")).text).not.toContain("203.0.113.9");
    expect(await lab.ask("some")).toBe("as built\n");
  });

  test("with everything denied reaches only what is allowed", async () => {
    await start("few", { deny_out: ["0.0.0.0/0"], allow_out: ["198.51.100.0/29"] });
    expect(await reached("few", [...SERVERS, "10.0.2.2", "10.0.2.9"])).toEqual([SERVERS[0]]);
    await start("none", { allow_internet_access: false });
    expect(await reached("none", [...SERVERS, "10.0.2.2", "api.example.com"])).toEqual([]);
    await start("host", { deny_out: ["0.0.0.0/0"], allow_out: ["10.0.2.2"] });
    expect(await reached("host", [...SERVERS, "10.0.2.2"])).toEqual(["127.0.0.1"]);
    for (const id of ["few", "none", "host"]) expect(await lab.ask(id)).toBe("as built\n");
  });

  test("follows the rules with IPv6 as well", async () => {
    const hosts = ["[2001:db8::7]", "[2001:db8:1::8]", "[fec0::2]"];
    await start("six", { deny_out: ["2001:db8:1::/48", "127.0.0.1"] });
    await waitFor("the guest's IPv6 address", async () =>
      (await reached("six", hosts)).length > 0 ? true : undefined,
    );
    expect(await reached("six", hosts)).toEqual(["2001:db8::7"]);
    await lab.change("six", { deny_out: ["0.0.0.0/0"] });
    expect(await reached("six", hosts)).toEqual([]);
  });

  test("reaches allowed domains, and no others", async () => {
    const names = ["api.example.com", "other.example.com", "example.org"];
    await start("named", { allow_internet_access: false, allow_out: ["api.example.com"] });
    expect(await reached("named", ["198.51.100.7", ...names])).toEqual(["198.51.100.7"]);
    await lab.change("named", { allow_internet_access: false, allow_out: ["*.example.com"] });
    expect(await reached("named", names)).toEqual(["198.51.100.7", "198.51.100.8"]);
    await lab.change("named", { allow_internet_access: false, allow_out: ["example.org"] });
    expect(await reached("named", ["198.51.100.7", ...names])).toEqual(["203.0.113.9"]);
  });

  test("is cut off by its node whatever its rules say", async () => {
    await start("cut", "isolated");
    expect(await reached("cut", [...SERVERS, "10.0.2.2"])).toEqual([]);
    await lab.change("cut", { allow_out: ["0.0.0.0/0", "10.0.2.2"] });
    expect(await reached("cut", [...SERVERS, "10.0.2.2"])).toEqual([]);
    expect(await lab.ask("cut")).toBe("as built\n");
  });
});

describe("the rules of a running guest", () => {
  test("leave its network working if it sends while its filter is replaced", async () => {
    // A packet has to meet one of the short steps of the change.
    for (const id of ["busy-1", "busy-2", "busy-3", "busy-4", "busy-5", "busy-6"]) {
      await start(id, {});
      const ping = "busybox setsid busybox ping -q -i 0.002 198.51.100.7";
      await lab.run(id, `${ping} </dev/null >/dev/null 2>&1 &`);
      expect(await reached(id, SERVERS)).toEqual(SERVERS);
      process.kill(filtersOf(id)[0]!, "SIGKILL");
      await lab.change(id, { deny_out: ["203.0.113.9"] });
      expect(await reached(id, SERVERS)).toEqual([SERVERS[0], SERVERS[1]]);
      await lab.stop(id);
    }
  });

  test("change at once, and end denied connections", async () => {
    await start("live", {});
    const stream = "busybox nc 198.51.100.8 81 | head -c 1000000000 > /dev/null; echo ended";
    const streaming = lab.run("live", stream);
    await waitFor("the stream", async () => {
      const { text } = await lab.run("live", "busybox netstat -tn");
      return text.includes("198.51.100.8:81") ? true : undefined;
    });
    await lab.change("live", { deny_out: ["198.51.100.8"] });
    expect((await streaming).text).toBe("ended\n");
    expect(await reached("live", SERVERS)).toEqual([SERVERS[0], SERVERS[2]]);
    expect(filtersOf("live")).toHaveLength(1);
    await lab.change("live", { deny_out: ["203.0.113.9"] });
    expect(await reached("live", SERVERS)).toEqual([SERVERS[0], SERVERS[1]]);
    await lab.change("live", {});
    expect(await reached("live", SERVERS)).toEqual(SERVERS);
    expect(await lab.ask("live")).toBe("as built\n");
  });

  test("stay after a daemon's restart, a snapshot and a rollback", async () => {
    const rules = { deny_out: ["198.51.100.0/24"] };
    await start("kept", rules);
    await lab.reopen();
    expect(await reached("kept", SERVERS)).toEqual([SERVERS[2]]);
    await lab.change("kept", { deny_out: ["198.51.100.7"] });
    expect(await reached("kept", SERVERS)).toEqual([SERVERS[1], SERVERS[2]]);
    await lab.snapshot("kept", "snap");
    await start("copy", rules, "snap");
    expect(await reached("copy", SERVERS)).toEqual([SERVERS[2]]);
    await lab.rollback("kept", "snap", rules);
    expect(await reached("kept", SERVERS)).toEqual([SERVERS[2]]);
    expect(await lab.ask("kept")).toBe("as built\n");
    await waitFor("the old filter's end", () =>
      Promise.resolve(filtersOf("kept").length === 1 ? true : undefined),
    );
  });

  test("are those of each sandbox, also when its process was waiting", async () => {
    await lab.warm("tpl", { deny_out: ["203.0.113.9"] });
    await start("warm", { deny_out: ["203.0.113.9"] });
    expect(await reached("warm", SERVERS)).toEqual(SERVERS.slice(0, 2));
    await start("other", { deny_out: ["198.51.100.7"] });
    expect(await reached("other", SERVERS)).toEqual(SERVERS.slice(1));
  });

  test("hold while its template boots", async () => {
    await lab.boot("early", { deny_out: ["203.0.113.0/24"] });
    expect(readdirSync(join(lab.dir, "templates/early")).sort()).toEqual([
      ...["disk", "memory.base", "memory.layer", expect.stringMatching(/^memory\.pack-/)],
      ...["qemu.log", "snapshot.json", "state"],
    ]);
    await start("late", {}, "early");
    const { text } = await lab.run("late", "cat /srv/seen");
    expect(text).toBe("198.51.100.7\n");
  });
});

test("a guest is cut off when its filter ends, until the next daemon's spawner replaces it", async () => {
  await start("adopted", { deny_out: ["203.0.113.9"] });
  await lab.reopen();
  const [filter, ...others] = filtersOf("adopted");
  expect(others).toEqual([]);
  process.kill(filter!, "SIGKILL");
  const asks = [SERVERS[0]!, "10.0.2.2"].map((host) => reached("adopted", [host]));
  expect(await Promise.all(asks)).toEqual([[], []]);
  await lab.change("adopted", { deny_out: ["203.0.113.9"] });
  expect(await reached("adopted", SERVERS)).toEqual(SERVERS.slice(0, 2));
  const status = readFileSync(`/proc/${filtersOf("adopted")[0]}/status`, "utf8");
  const parent = /^PPid:\t(\d+)/m.exec(status)![1];
  expect(readFileSync(`/proc/${parent}/comm`, "utf8")).toMatch(/^spawner/);
});

test("a filter ends with its guest", async () => {
  await start("brief", { deny_out: ["203.0.113.9"] });
  const [filter] = filtersOf("brief");
  await lab.stop("brief");
  await waitFor("the filter's end", () => {
    try {
      process.kill(filter!, 0);
      return Promise.resolve(undefined);
    } catch {
      return Promise.resolve(true);
    }
  });
});
