/**
 * Which sockets the probe gets under QEMU's confinement, behind a real network filter, and under that
 * filter's own confinement. All addresses belong to a network namespace of the test's own.
 */
import { spawn, type ChildProcessWithoutNullStreams } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Duplex } from "node:stream";
import { afterAll, beforeAll, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { SOURCES } from "../../../scripts/lib/native.mjs";
import { endProcess } from "../../../src/system/processes/process-id.ts";
import { FilterConnection } from "../../../src/runtime/network/filter-connection.ts";
import { formatGuestRules, formatNodeRules } from "../../../src/runtime/network/filter-rules.ts";
import { CONTROL_SOCKET, withFilter } from "../../../src/runtime/qemu/network/network.ts";
import { spawnVm } from "../../../src/runtime/qemu/process/vm-process.ts";
import { realClock } from "../../../src/system/clock.ts";
import { call, compileProbe, controlProbe } from "../../support/probe.ts";

const root = fs.mkdtempSync(join(tmpdir(), "tc-sockets-"));
const PROBE = join(root, "bin/probe");
const FILTER_PROBE = join(root, "bin/filter-probe");
/** The probe's descriptor of its latest socket. */
const HELD = 100;

const ALLOWED = "198.51.100.7 80";
const DENIED = [
  ...["127.0.0.1", "127.0.0.2", "0.0.0.0", "10.1.2.3", "198.51.100.8", "::1", "::", "fd00::8"],
  ...["::ffff:127.0.0.1", "::ffff:10.1.2.3", "64:ff9b::10.1.2.3"],
]
  .map((address) => `${address} 80`)
  .concat("198.51.100.7 81");
const NODE_RULES = formatNodeRules({
  mode: "internet",
  allow: ["198.51.100.7:80", "[2001:db8::7]:80"],
  deny: [],
  hosts: [],
});

const SET_UP = `
ip link set lo up
for one in 198.51.100.7 198.51.100.8 10.1.2.3; do ip addr add $one/32 dev lo; done
for one in 2001:db8::7 fd00::8 64:ff9b::10.1.2.3; do ip addr add $one/128 dev lo nodad; done
exec "$0" -e "$1"`;
/** Echo servers at all addresses. At each input, the program prints which were reached since. */
const LISTENERS = `
const reached = [];
for (const port of [80, 81])
  net.createServer((socket) => {
    reached.push(socket.localAddress.replace("::ffff:", "") + " " + port);
    socket.on("error", () => {}).pipe(socket);
  }).listen(port);
dgram.createSocket("udp6", () => reached.push("UDP")).bind(80, () =>
  process.stdin.on("data", () => setImmediate(() => console.log(JSON.stringify(reached.splice(0))))));`;

let listeners: ChildProcessWithoutNullStreams;
let reports: AsyncIterator<string, undefined>;
const namespace = () => `--net=/proc/${listeners.pid}/ns/net`;

async function takeReached(): Promise<unknown> {
  listeners.stdin.write("\n");
  return JSON.parse((await reports.next()).value ?? "the listeners have ended");
}

beforeAll(async () => {
  compileProbe(PROBE, "glibc");
  compileProbe(FILTER_PROBE, "static", join(SOURCES, "host/netfilter/confine.c"));
  listeners = spawn("unshare", ["--net", "sh", "-ec", SET_UP, process.execPath, LISTENERS]);
  listeners.stderr.pipe(process.stderr);
  reports = createInterface({ input: listeners.stdout })[Symbol.asyncIterator]();
  await takeReached();
});
beforeEach(async () => {
  await takeReached();
});
afterAll(() => {
  listeners.kill();
  fs.rmSync(root, { recursive: true });
});

async function launch(rules: string | undefined) {
  const cwd = fs.mkdtempSync(join(root, "vm-"));
  const probe = await spawnVm({
    command: [PROBE, []],
    cwd,
    access: {},
    withHelpers: async (command) => [
      "/usr/bin/nsenter",
      [namespace(), ...(await withFilter(command, cwd, { rules })).flat()],
    ],
  });
  onTestFinished(() => endProcess(probe.id, realClock));
  return { cwd, ...controlProbe(probe.qmp, () => fs.readFileSync(join(cwd, "qemu.log"), "utf8")) };
}

/** Starts a probe that holds a working connection, and connects to its filter as the daemon does. */
async function launchConnected() {
  const probe = await launch(NODE_RULES + formatGuestRules(undefined));
  await probe.expectAll("ok", `connect ${ALLOWED}`, "echo");
  expect(await takeReached()).toEqual([ALLOWED]);
  const socket = connect(join(probe.cwd, CONTROL_SOCKET)).on("error", () => undefined);
  const refusals: string[] = [];
  const subnets = { node: undefined, guest: undefined };
  const filter = new FilterConnection(socket, subnets, realClock, (text) => refusals.push(text));
  onTestFinished(() => filter.close());
  await filter.send("");
  return { ...probe, filter, refusals };
}

function spawnFilterProbe() {
  const child = spawn("nsenter", [namespace(), FILTER_PROBE], {
    cwd: root,
    stdio: ["ignore", "ignore", "inherit", "ignore", "pipe"],
  });
  onTestFinished(() => void child.kill());
  return {
    pid: child.pid,
    exit: once(child, "exit"),
    ...controlProbe(child.stdio[4] as Duplex, () => ""),
  };
}

test("without confinement, the probe reaches every listener", async () => {
  const { expectAll } = spawnFilterProbe();
  await expectAll("ok", "udp 80");
  for (const target of DENIED) await expectAll("ok", `connect ${target}`, "echo");
  expect(await takeReached()).toHaveLength(DENIED.length + 1);
});

describe("under QEMU's confinement, the probe", () => {
  test("creates no socket of any kind", async () => {
    const { expectAll } = await launchConnected();
    // Unix, IPv4, IPv6, netlink and packet sockets, as streams, datagrams and raw.
    const kinds = [1, 2, 10, 16, 17].flatMap((family) =>
      [1, 2, 3].map((type) => `${family} ${type}`),
    );
    await expectAll(
      "ENOSYS",
      ...kinds.map((kind) => call(`socket ${kind}`)),
      call("socketpair 1 1"),
    );
    await expectAll("EPERM", "udp 80", `unix ${CONTROL_SOCKET}`);
    expect(await takeReached()).toEqual([]);
  });

  test("gets connections only to what the rules allow, and the refusals are reported", async () => {
    const { expectAll, refusals } = await launchConnected();
    await expectAll("ECONNREFUSED", ...[...DENIED, "10.0.2.2 80"].map((one) => `connect ${one}`));
    await expectAll("ok", "connect 2001:db8::7 80", "echo");
    expect(await takeReached()).toEqual(["2001:db8::7 80"]);
    await expect.poll(() => refusals.join()).toContain("10.1.2.3");
  });

  test("gets no socket without a filter", async () => {
    const { expectAll } = await launch(undefined);
    await expectAll("ENETDOWN", `connect ${ALLOWED}`, "listen 127.0.0.1 0");
    expect(await takeReached()).toEqual([]);
  });

  test("cannot point a passed socket elsewhere", async () => {
    const { expectAll } = await launchConnected();
    const options = {
      IP_TOS: "0 1",
      IP_OPTIONS: "0 4",
      IPV6_ADDRFORM: "41 1",
      IPV6_RTHDR: "41 57",
      SO_LINGER: "1 13",
      SO_REUSEPORT: "1 15",
      SO_BINDTODEVICE: "1 25",
      SO_ATTACH_FILTER: "1 26",
      TCP_REPAIR: "6 19",
      TCP_FASTOPEN_CONNECT: "6 30",
      TCP_ULP: "6 31",
    };
    await expectAll(
      "ENOSYS",
      ...["connect", "bind", "sendto", "fast-open"].map((way) => `held-${way} 10.1.2.3 80`),
      ...["listen", "sendmmsg"].map((name) => call(`${name} ${HELD}`)),
      // Pointers to an address of which only one half is not zero.
      ...["0x1000", "0x100000000"].map((pointer) => call(`sendto ${HELD} 0 0 0 ${pointer} 16`)),
      ...Object.values(options).map((option) => call(`setsockopt ${HELD} ${option}`)),
    );
    // Seccomp cannot read the address of sendmsg, which TCP ignores.
    await expectAll("ok", "held-sendmsg 10.1.2.3 80", "receive");
    expect(await takeReached()).toEqual([]);
  });

  test("gets one listener for each grant, on the loopback, and cannot connect with it", async () => {
    const { expectAll, filter } = await launchConnected();
    await expectAll("EACCES", "listen 127.0.0.1 0", "listen 127.0.0.1 8000");
    await filter.allowListeners([8000]);
    const others = ["127.0.0.1 8001", "127.0.0.1 0", "0.0.0.0 8000", "10.1.2.3 8000", ":: 8000"];
    await expectAll("EACCES", ...others.map((one) => `listen ${one}`));
    await expectAll("ok", "listen 127.0.0.1 8000");
    const client = spawnFilterProbe();
    await client.expectAll("ok", "connect 127.0.0.1 8000");
    await client.expectAll("ECONNREFUSED", "connect 10.1.2.3 8000");
    // After a shutdown, a listener is an unconnected socket.
    await expectAll("ok", call(`accept4 ${HELD}`), call(`shutdown ${HELD} 2`));
    await expectAll("ENOSYS", "held-connect 127.0.0.1 80", "held-fast-open 127.0.0.1 80");
    await expectAll("EPIPE", "held-sendmsg 127.0.0.1 80");
    await expectAll("EACCES", "listen 127.0.0.1 8000");
    expect(await takeReached()).toEqual([]);
  });

  test("loses a connection as soon as new rules deny it", async () => {
    const { expectAll, filter } = await launchConnected();
    const deny = (address: string) =>
      filter.send(formatGuestRules({ allowOut: [], denyOut: [address] }));
    await deny("198.51.100.8");
    await expectAll("ok", "echo");
    await deny("198.51.100.7");
    await expectAll("ECONNRESET", "echo");
    await expectAll("EPIPE", `held-sendmsg ${ALLOWED}`);
    await expectAll("ECONNREFUSED", `connect ${ALLOWED}`);
    expect(await takeReached()).toEqual([]);
  });

  test.each([
    ["reports it as closed", () => "close"],
    ["disconnects from its filter", () => call("close 10")],
  ])("cannot use a copy of a connection after it %s", async (_, toAction) => {
    const { attempt, expectAll } = await launchConnected();
    await expectAll("ok", toAction());
    await expect.poll(() => attempt("echo")).toEqual({ echo: "EPIPE" });
  });
});

describe("under the filter's confinement, the probe", () => {
  test("has TCP and UDP, but no capabilities", async () => {
    const { pid, expectAll } = spawnFilterProbe();
    await expectAll("ok", "confine", call("socket 2 1 6"), call("socket 10 2 17"));
    const status = fs.readFileSync(`/proc/${pid}/status`, "utf8");
    expect(status).toMatch(/^CapPrm:\s+0+\nCapEff:\s+0+$/m);
    expect(status).toMatch(/^NoNewPrivs:\s+1$/m);
  });

  test.each([
    ["opens a file", () => "read bin/probe"],
    ["removes a file", () => "remove missing"],
    ["runs a program", () => "run /bin/true"],
    ["starts a process", () => call("clone 17")],
    ["sends a signal", () => call(`kill ${listeners.pid} 0`)],
    ["traces a process", () => `trace ${listeners.pid}`],
    ["creates a Unix socket", () => "unix missing"],
    ["creates a pair of datagram sockets", () => "unix-datagram"],
    ["creates a raw socket", () => call("socket 2 3 6")],
    ["creates a netlink socket", () => call("socket 16 2 6")],
    ["maps executable memory", () => call("mmap 0 4096 7 0x22 -1")],
  ])("is ended when it %s", async (_, toAction) => {
    const { exit, attempt, expectAll } = spawnFilterProbe();
    await expectAll("ok", "confine");
    await expect(attempt(toAction())).rejects.toThrow("the probe has ended");
    expect(await exit).toEqual([null, "SIGSYS"]);
  });
});
