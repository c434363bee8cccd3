/** Which packets the network filter passes, and which sockets it gives to QEMU. */
import { once } from "node:events";
import { createSocket } from "node:dgram";
import { createServer, type AddressInfo, type Socket } from "node:net";
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { formatGuestRules } from "../../../src/runtime/network/filter-rules.ts";
import {
  FALLBACK_ADDRESS,
  type GuestNetwork,
  type NodeNetwork,
} from "../../../src/domain/index.ts";
import { waitFor } from "../../support/daemon.ts";
import {
  ALL,
  answered,
  ARP,
  connecting,
  control,
  framed,
  nodeRules,
  open,
  packet,
  passed,
  PING,
  startFilter,
  startWithProgram,
  SYN,
  TCP,
  UDP,
  type Sent,
} from "./filter-process.ts";

/** A service on the host's loopback. */
const service = createServer();
let servicePort = 0;
beforeAll(async () => {
  await once(service.listen(0, "127.0.0.1"), "listening");
  servicePort = (service.address() as AddressInfo).port;
});
afterAll(() => void service.close());

/** Lists those of the destinations to which a first packet passes. */
async function allowed(
  rules: GuestNetwork | undefined,
  hosts: readonly string[],
  sent: Sent = {},
  node?: Partial<NodeNetwork>,
) {
  const { guest, host } = await startFilter(rules, nodeRules(node));
  const found: string[] = [];
  for (const to of hosts) {
    const packets = [packet(to, { ports: [4_000, servicePort], ...sent })];
    if ((sent.protocol ?? TCP) === TCP) {
      if ((await passed(guest!, host!, packets))[0]?.equals(packets[0]!) === true) found.push(to);
      continue;
    }
    // An allowed datagram fails for lack of hops, or of a name server.
    const [answer] = await answered(guest!, host!, packets);
    const [at, prohibited] = to.includes(":") ? [54, 0x0101] : [34, 0x030d];
    if (answer !== undefined && answer.readUInt16BE(at) !== prohibited) found.push(to);
  }
  return found;
}

const HOST = ["10.0.2.2", "10.0.2.77", "127.0.0.1", "0.0.0.0", "255.255.255.255", "::1", "fec0::2"];
const OUTSIDE = ["198.51.100.7", "2001:db8::7"];

describe("the filter", () => {
  test("lets packets pass by address and network, and what is allowed wins", async () => {
    const rules = { allowOut: ["10.9.0.0/16"], denyOut: ["10.0.0.0/8", "198.51.100.7"] };
    const hosts = ["10.8.0.1", "10.9.0.1", "11.0.0.1", "198.51.100.7", "198.51.100.6"];
    const through = ["10.9.0.1", "11.0.0.1", "198.51.100.6"];
    expect(await allowed(rules, hosts)).toEqual(through);
    expect(await allowed(rules, hosts, { protocol: UDP })).toEqual(through);
    expect(await allowed(rules, hosts, { protocol: PING })).toEqual(through);
    expect(await allowed(undefined, [...hosts, ...HOST])).toEqual([...hosts, ...HOST]);
  });

  test("takes every way to the host's loopback for the host", async () => {
    const closed = { allowOut: ["10.0.0.0/8", "2000::/3"], denyOut: [ALL] };
    expect(await allowed(closed, [...HOST, ...OUTSIDE])).toEqual(["2001:db8::7"]);
    for (const rule of ["10.0.2.2", "127.0.0.0/8", "10.0.0.0/8"]) {
      const through = await allowed({ allowOut: [], denyOut: [rule] }, [...HOST, ...OUTSIDE]);
      expect(through, rule).toEqual(OUTSIDE);
    }
    expect(
      await allowed({ allowOut: ["10.0.2.2"], denyOut: [ALL] }, [...HOST, ...OUTSIDE]),
    ).toEqual(HOST);
  });

  test("knows IPv4 addresses in IPv6 ones", async () => {
    const rules = { allowOut: [], denyOut: ["198.51.100.7"] };
    const { guest, host } = await startFilter(rules);
    const mapped = packet("2001:db8::1");
    Buffer.from("00000000000000000000ffffc6336408", "hex").copy(mapped, 38);
    const translated = packet("64:ff9b::c633:6407");
    expect(await passed(guest!, host!, [mapped, translated])).toEqual([]);
  });

  test("refuses a connection with a reset, and other packets with a message", async () => {
    const { guest, host } = await startFilter({ allowOut: [], denyOut: [ALL] });
    const answers = once(guest!, "data") as Promise<[Buffer]>;
    expect(await passed(guest!, host!, [packet("198.51.100.7")])).toEqual([]);
    const [reset] = await answers;
    expect(reset.subarray(4 + 14 + 12, 4 + 14 + 20)).toEqual(
      Buffer.from([198, 51, 100, 7, 10, 0, 2, 15]),
    );
    expect(reset[4 + 14 + 20 + 13]).toBe(4 | 16);
    const others = once(guest!, "data") as Promise<[Buffer]>;
    await passed(guest!, host!, [packet("198.51.100.7", { protocol: UDP })]);
    expect([...(await others)[0].subarray(4 + 14 + 20, 4 + 14 + 22)]).toEqual([3, 13]);
  });

  test("lets answers to forwarded ports pass, but no connection in their place", async () => {
    const { guest, host } = await startFilter({ allowOut: [], denyOut: [ALL] });
    const answer = packet("10.0.2.2", { ports: [80, 5_000], flags: 16 });
    expect(await passed(guest!, host!, [answer])).toEqual([]);
    await passed(host!, guest!, [packet("10.0.2.15", { from: "10.0.2.2", ports: [5_000, 80] })]);
    expect(await passed(guest!, host!, [answer])).toEqual([answer]);
    const begin = packet("10.0.2.2", { ports: [80, 5_000] });
    expect(await passed(guest!, host!, [begin, answer])).toEqual([]);
  });

  test("begins connections to a forwarded port in turn, and repeats a SYN that is dropped", async () => {
    const { guest, host } = await startFilter();
    const inward = (peer: number, flags = SYN) =>
      packet("10.0.2.15", { from: "10.0.2.2", ports: [peer, 80], flags });
    const outward = (peer: number, flags: number) =>
      packet("10.0.2.2", { ports: [80, peer], flags });
    const peers: number[] = [];
    const size = framed(inward(1)).length;
    guest!.on("data", (bytes: Buffer) => {
      for (let at = 0; at < bytes.length; at += size) peers.push(bytes.readUInt16BE(at + 4 + 34));
    });
    host!.write(Buffer.concat([1, 2, 3, 2].map((peer) => framed(inward(peer)))));
    await waitFor("the repeated SYN", () => peers.length > 1);
    await passed(guest!, host!, [outward(1, SYN | 16)]);
    expect(new Set(peers)).toEqual(new Set([1]));
    host!.write(framed(inward(1, 16)));
    await waitFor("the second SYN", () => peers.at(-1) === 2);
    await passed(guest!, host!, [outward(2, 4)]);
    await waitFor("the third SYN", () => peers.at(-1) === 3);
  });

  test("carries many packets at once, in both directions", async () => {
    const { guest, host } = await startFilter({ allowOut: [], denyOut: ["203.0.113.9"] });
    const many = Array.from({ length: 2_000 }, (_, n) =>
      packet("198.51.100.7", { flags: 16, load: Buffer.alloc(1_400, n) }),
    );
    const [there, back] = await Promise.all([
      passed(guest!, host!, many),
      passed(host!, guest!, many),
    ]);
    expect(Buffer.concat(there).equals(Buffer.concat(many))).toBe(true);
    expect(Buffer.concat(back).equals(Buffer.concat(many))).toBe(true);
  });

  test("does not start with rules that are cut off, and ends at a broken frame", async () => {
    const { filter, exitCode } = await startFilter(undefined, "rules node\nnonsense\nend\n");
    expect([filter.pid === undefined, exitCode]).toEqual([false, 2]);
    const other = await startFilter();
    const ended = once(other.filter, "exit");
    other.guest!.write(Buffer.alloc(8, 0xff));
    expect((await ended)[0]).toBe(4);
  });
});

/** Replaces 16 bits of a packet. */
function withField(frame: Buffer, at: number, value: number): Buffer {
  const copy = Buffer.from(frame);
  copy.writeUInt16BE(value, at);
  return copy;
}

describe("libslirp", () => {
  const withOptions = (hex: string) =>
    withField(packet("198.51.100.7", { load: Buffer.from(hex, "hex") }), 46, 0x6000 | SYN);
  const data = packet("198.51.100.7", { flags: 16, load: Buffer.alloc(40, 0x50) });
  const discovery = (type: number, bytes: number) =>
    withField(
      packet("fec0::2", { protocol: 58, ports: [type << 8, 0], load: Buffer.alloc(bytes) }),
      20,
      0x3aff,
    );

  test.each([
    ["IP options", withField(data, 14, 0x4600)],
    ["a first fragment", withField(data, 20, 0x2000)],
    ["a later fragment", withField(data, 20, 1)],
    ["a short TCP header", withField(data, 46, 0x4010)],
    ["a TCP header beyond the packet", withField(packet("198.51.100.7"), 46, 0xf010)],
    ["an option beyond the header", withOptions("01010308")],
    ["a tiny segment size", withOptions("02040001")],
    ["a SYN with data", withField(data, 46, 0x5000 | SYN)],
    ["DHCP", packet("255.255.255.255", { protocol: UDP, ports: [68, 67] })],
    ["DHCPv6", packet("ff02::1:2", { protocol: UDP, ports: [546, 547] })],
    ["TFTP", packet("10.0.2.2", { protocol: UDP, ports: [4_000, 69] })],
    ["UDP", packet("198.51.100.7", { protocol: UDP })],
    ["ping", packet("198.51.100.7", { protocol: PING })],
    ["another protocol", packet("198.51.100.7", { protocol: 47 })],
    ["an extension header", packet("2001:db8::7", { protocol: 44 })],
    ["a router's advertisement", discovery(134, 8)],
    ["a short solicitation", discovery(135, 4)],
    ["NC-SI", withField(ARP, 12, 0x88f8)],
    ["a short ARP packet", ARP.subarray(0, 30)],
  ])("does not get %s", async (_what, unusual) => {
    const { guest, host } = await startFilter({ allowOut: [], denyOut: ["10.0.2.2"] });
    const ordinary = [data, withOptions("020405b4"), discovery(135, 16)];
    expect(await passed(guest!, host!, [unusual, ...ordinary])).toEqual(ordinary);
  });

  test("gets a segment without its urgent pointer, and without bytes behind the packet", async () => {
    const { guest, host } = await startFilter();
    const urgent = Buffer.concat([withField(withField(data, 46, 0x5030), 52, 9), Buffer.alloc(9)]);
    // The checksum grows by what the two fields lose.
    expect(await passed(guest!, host!, [urgent])).toEqual([withField(data, 50, 0x20 + 9)]);
  });
});

test("a datagram is joined only from fragments that neither overlap nor leave a gap", async () => {
  const received: string[] = [];
  const server = createSocket("udp4", (bytes) => received.push(String(bytes)));
  onTestFinished(() => void server.close());
  await once(server.bind(0, "127.0.0.1"), "listening");
  const split = (letter: string, ...ranges: [number, number][]) => {
    const ports = [4_000, server.address().port] as const;
    const whole = packet("10.0.2.2", { protocol: UDP, ports, load: Buffer.alloc(24, letter) });
    return ranges.map(([from, to]) => {
      const part = Buffer.concat([whole.subarray(0, 34), whole.subarray(34 + from, 34 + to)]);
      return withField(
        withField(part, 16, 20 + to - from),
        20,
        (to < 32 ? 0x2000 : 0) | (from / 8),
      );
    });
  };
  const { guest, host } = await startFilter();
  const fragments = [
    split("a", [0, 16], [8, 32]),
    split("b", [0, 8], [16, 32]),
    split("c", [0, 16], [16, 32]),
  ];
  expect(await passed(guest!, host!, fragments.flat())).toEqual([]);
  await waitFor("a datagram", () => received.length > 0);
  expect(received).toEqual(["c".repeat(24)]);
});

describe("a redirected connection", () => {
  const BEHIND_PROXY = nodeRules({ mode: "internet", proxy: "http://proxy:3128" });
  const TOKEN = "t".repeat(32);

  /** Returns what the service, in the proxy's place, gets when QEMU connects and sends "hello". */
  async function sendHello(rules: string, address: string, port: number): Promise<string> {
    const commands = `${rules}proxy ${servicePort} ${TOKEN}\n`;
    startWithProgram(commands, connecting(address, port)).input.end("hello");
    const [socket] = (await once(service, "connection")) as [Socket];
    return (await socket.setEncoding("latin1").toArray()).join("");
  }

  test("begins with a preamble that QEMU has no part in", async () => {
    const rules = BEHIND_PROXY + formatGuestRules({ allowOut: ["a.test"], denyOut: [ALL] });
    expect(await sendHello(rules, FALLBACK_ADDRESS, 81)).toBe(
      `${TOKEN}\xc6\x13\xff\xfe\0\x51\0hello`,
    );
  });

  test("to the fallback address needs TCP, a node's proxy, and a guest that may use DNS", async () => {
    const packets = [TCP, UDP].map((protocol) => packet(FALLBACK_ADDRESS, { protocol }));
    const listWith = (node: string, ...allowOut: string[]) => {
      const rules = node + formatGuestRules({ allowOut, denyOut: [ALL] });
      const { guest, host } = startWithProgram(`${rules}proxy ${servicePort} ${TOKEN}\n`, "");
      return passed(guest, host, packets);
    };
    expect(await listWith(BEHIND_PROXY, "a.test")).toEqual([packets[0]]);
    expect(await listWith(BEHIND_PROXY)).toEqual([]);
    expect(await listWith(nodeRules({ mode: "internet" }), ALL)).toEqual([]);
  });

  test("is what guests with HTTP rules get at the port of any proxy", async () => {
    const other = createServer((socket) => socket.end("direct"));
    onTestFinished(() => void other.close());
    await once(other.listen(0, "127.0.0.1"), "listening");
    const { port } = other.address() as AddressInfo;
    const node = nodeRules({ knownProxies: [{ host: "proxy", port }] });
    expect(await sendHello(node + formatGuestRules(undefined, [443]), "127.0.0.1", port)).toContain(
      "\x01hello",
    );
    const { input, output } = startWithProgram(
      node + formatGuestRules(undefined),
      connecting("127.0.0.1", port),
    );
    input.end();
    expect(String(await once(output, "data"))).toBe("direct");
  });

  test("is refused for a QEMU of an earlier release, which would connect by itself", async () => {
    const { guest, host } = await startFilter(undefined, BEHIND_PROXY);
    const { daemon, messages } = await control();
    await daemon.send(`proxy ${servicePort} ${TOKEN}\n`);
    expect(await passed(guest!, host!, [packet("11.0.0.1")])).toEqual([]);
    await daemon.send("");
    expect(messages).toEqual([expect.stringMatching(/11.0.0.1:80: .* pause and resume/)]);
  });
});

test("a daemon of an earlier release gets only lines that it knows", async () => {
  const { guest, host } = await startFilter({ allowOut: ["a.test"], denyOut: [ALL] });
  await passed(guest!, host!, [
    packet("10.0.2.3", { protocol: UDP, ports: [4_000, 53], load: Buffer.alloc(12) }),
  ]);
  const daemon = (await open("net-control.sock")).end("sync\n");
  expect((await daemon.toArray()).join("")).toMatch(/^refused 6 17 \w{32} 53\ndone \d+ \d+\n$/);
});

describe("the node's rules", () => {
  const PUBLIC = ["11.0.0.1", "172.32.0.1", "2600::1", "64:ff9b::b00:1"];
  const NOT_PUBLIC = [
    ...["10.1.2.3", "172.16.0.1", "192.168.0.1", "100.64.0.1", "169.254.7.7", "224.0.0.1"],
    ...["198.18.0.1", "fd00::1", "fe80::1", "ff02::1", "64:ff9b::a01:203", "2002:a01:203::1"],
  ];
  const MEMBERS = ["11.0.0.9", "2600::9", "10.1.0.9"];
  const internet = { mode: "internet", hosts: MEMBERS } as const;
  const everywhere = [...PUBLIC, ...NOT_PUBLIC, ...MEMBERS, ...HOST];

  test("with internet pass only public addresses of others, whatever the guest's allow", async () => {
    const wide = { allowOut: [ALL, "::/0", "10.0.2.2", ...MEMBERS], denyOut: [ALL] };
    for (const protocol of [TCP, UDP, PING]) {
      expect(await allowed(undefined, everywhere, { protocol }, internet)).toEqual(PUBLIC);
      expect(await allowed(wide, everywhere, { protocol }, internet)).toEqual(PUBLIC);
    }
    const question = { protocol: UDP, ports: [4_000, 53], load: Buffer.alloc(12) } as const;
    const servers = ["10.0.2.3", "10.0.2.2", "10.1.2.3"];
    expect(await allowed(undefined, servers, question, internet)).toEqual(["10.0.2.3"]);
    expect(await allowed(undefined, servers, question, { mode: "isolated" })).toEqual([]);
    expect(await allowed(undefined, ["10.0.2.3"], {}, internet)).toEqual([]);
  });

  test("pass what the operator lists, but hosts only if they are listed themselves", async () => {
    const others = [...NOT_PUBLIC, ...MEMBERS, ...HOST];
    const through = (...allow: string[]) => allowed(undefined, others, {}, { ...internet, allow });
    expect(await through("10.0.0.0/8")).toEqual(["10.1.2.3", "64:ff9b::a01:203"]);
    expect(await through("10.1.0.9", `[fd00::1]:${servicePort}`)).toEqual(["fd00::1", "10.1.0.9"]);
    expect(await through(`10.0.2.2:${servicePort}`)).toEqual(["fe80::1", "ff02::1", ...HOST]);
    expect(await through("127.0.0.1:1", "10.1.2.3:1")).toEqual([]);
    const denying = { mode: "open", deny: ["11.0.0.0/8", "[2600::1]:1"] } as const;
    expect(await allowed(undefined, PUBLIC, {}, denying)).toEqual(["172.32.0.1", "2600::1"]);
  });

  test("change while the guest runs, and leave the guest's rules", async () => {
    const { guest, host } = await startFilter({ allowOut: [], denyOut: ["11.0.0.1"] });
    const packets = ["11.0.0.1", "11.0.0.2", "11.0.0.9"].map((to) => packet(to));
    expect(await passed(guest!, host!, packets)).toEqual(packets.slice(1));
    await (await control()).daemon.send(nodeRules(internet));
    expect(await passed(guest!, host!, packets)).toEqual([packets[1]]);
  });

  test("are named with their setting when they refuse, once, also to a later daemon", async () => {
    const inherited = [{ allowOut: [], denyOut: ["11.0.0.1"] }];
    const rules = { allowOut: ["11.0.0.1"], denyOut: ["11.0.0.0/24"], inherited };
    const { guest, host } = await startFilter(rules, nodeRules(internet));
    const hosts = ["10.1.2.3", "10.1.2.3", "fd00::1", "11.0.0.9", "11.0.0.1", "11.0.0.2"];
    const packets = hosts.map((to) => packet(to, { ports: [4_000, 80] }));
    expect(await passed(guest!, host!, packets)).toEqual([]);
    const { daemon, messages } = await control();
    await daemon.send("");
    expect(messages).toEqual([
      expect.stringMatching(
        /TCP to 10.1.2.3:80: .* private .* "10.1.2.3:80" to guest_network_allow$/,
      ),
      expect.stringContaining('"[fd00::1]:80" to guest_network_allow'),
      expect.stringMatching(/11.0.0.9:80: .* of a member .* guest_network_allow$/),
      expect.stringMatching(/11.0.0.1:80: the template's rules .* write .* allow_out$/),
      expect.stringMatching(/11.0.0.2:80: the sandbox's rules .* allow_out$/),
    ]);
    const scan = Array.from({ length: 500 }, (_, n) => packet("10.1.2.3", { ports: [1, n + 1] }));
    await passed(guest!, host!, scan);
    await daemon.send("");
    expect(messages).toHaveLength(20);
  });
});

test("no rule opens a port that QEMU listens on, also a QEMU of an earlier release", async () => {
  const script = `const s = net.createServer().listen(0, "127.0.0.1", () => console.log(s.address().port))`;
  const { input, output } = startWithProgram("listen 0\n", script);
  input.end();
  const earlier = createServer().listen(0, "127.0.0.1", 1);
  onTestFinished(() => void earlier.close());
  const ports = [
    Number(String(await once(output, "data"))),
    (earlier.address() as AddressInfo).port,
  ] as const;
  const ipv4 = HOST.filter((one) => !one.includes(":"));
  const rules = { allowOut: ["10.0.2.2"], denyOut: [ALL] };
  for (const port of ports) {
    const node = { mode: "internet", allow: [`10.0.2.2:${port}`] } as const;
    expect(await allowed(undefined, ipv4, { ports: [4_000, port] })).toEqual([]);
    expect(await allowed(rules, ipv4, { ports: [4_000, port] }, node)).toEqual([]);
  }
  const { guest, host } = await startFilter();
  const part = packet("10.0.2.2", { ports: [4_000, ports[0]] });
  part.writeUInt16BE(0x2000, 14 + 6);
  expect(await passed(guest!, host!, [part])).toEqual([]);
});

test("the filter counts what passes, and holds back what exceeds the rate", async () => {
  const rules = { allowOut: [], denyOut: ["203.0.113.9"] };
  const { guest, host } = await startFilter(rules, `${nodeRules()}rate 100000\n`);
  const [one, denied] = [
    packet("198.51.100.7", { flags: 16, load: Buffer.alloc(946) }),
    packet("203.0.113.9"),
  ];
  const forty = Array<Buffer>(40).fill(one);
  for (const [from, to] of [
    [guest!, host!],
    [host!, guest!],
  ] as const) {
    const began = performance.now();
    expect(await passed(from, to, forty)).toHaveLength(40);
    // 40 kB take 400 ms, of which a burst saves 100.
    expect(performance.now() - began).toBeGreaterThan(290);
  }
  await passed(guest!, host!, [denied]);
  expect(await (await control()).daemon.send("")).toEqual({
    sentBytes: 40_000 + 2 * ARP.length,
    receivedBytes: 40_000 + ARP.length,
  });
});
