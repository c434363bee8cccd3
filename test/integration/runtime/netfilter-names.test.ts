/** The network filter's DNS, with a name server on the loopback. */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer, type AddressInfo, type Socket } from "node:net";
import { describe, expect, onTestFinished, test } from "vitest";
import { formatGuestRules } from "../../../src/runtime/network/filter-rules.ts";
import {
  FALLBACK_ADDRESS,
  toGuestNetwork,
  type GuestNetwork,
  type NodeNetwork,
} from "../../../src/domain/index.ts";
import { waitFor } from "../../support/daemon.ts";
import {
  ALL,
  answered,
  connecting,
  control,
  framed,
  nodeRules,
  packet,
  passed,
  startFilter,
  startWithProgram,
  UDP,
} from "./filter-process.ts";

const [QUERY, SUCCESS, NO_SUCH_NAME, REFUSED] = [0x100, 0x8180, 0x8183, 0x8185];
const number = (value: number) => Buffer.of(value >> 8, value);
const withLength = (bytes: Buffer) => Buffer.concat([number(bytes.length), bytes]);
const labels = (name: string) =>
  Buffer.of(...name.split(".").flatMap((one) => [one.length, ...Buffer.from(one)]), 0);
const record = (type: number, data: Buffer) =>
  Buffer.concat([number(0xc00c), number(type), Buffer.of(0, 1, 0, 0, 0, 60), withLength(data)]);
const address = (last: number) => record(1, Buffer.of(198, 51, 100, last));
const message = (name: string, flags = QUERY, records: Buffer[] = [], type = 1) =>
  Buffer.concat([
    ...[0x1234, flags, 1, records.length, 0, 0].map(number),
    labels(name),
    number(type),
    number(1),
    ...records,
  ]);

function toAnswer(query: Buffer, records: Buffer[] = [], flags = SUCCESS): Buffer {
  const answer = Buffer.concat([query, ...records]);
  answer.writeUInt16BE(flags, 2);
  answer.writeUInt16BE(records.length, 6);
  return answer;
}

const only = (...allowOut: string[]): GuestNetwork => ({ allowOut, denyOut: [ALL] });
const forwardTo = (port: number) =>
  [4, 6]
    .map((version) => `resolver ${version} ${"ffff7f000001".padStart(32, "0")} ${port} 0\n`)
    .join("");

/** Lists the addresses to which a connection passes, by their last byte. */
const listAllowed = async (guest: Socket, host: Socket, candidates: number[]) =>
  (
    await passed(
      guest,
      host,
      candidates.map((last) => packet(`198.51.100.${last}`)),
    )
  ).map((one) => one[33]);

async function startWithServer(
  rules: GuestNetwork | undefined,
  respond = (query: Buffer) => [toAnswer(query)],
  node: Partial<NodeNetwork> = {},
) {
  const seen: Buffer[] = [];
  const server = createSocket("udp4", (query, from) => {
    seen.push(query);
    for (const answer of respond(query)) server.send(answer, from.port, from.address);
  });
  onTestFinished(() => void server.close());
  await once(server.bind(0, "127.0.0.1"), "listening");
  const { guest, host } = await startFilter(
    rules,
    nodeRules(node) + forwardTo(server.address().port),
  );
  async function ask(load: Buffer, to = "10.0.2.3"): Promise<Buffer> {
    guest!.write(framed(packet(to, { protocol: UDP, ports: [4_000, 53], load })));
    const [frame] = (await once(guest!, "data")) as [Buffer];
    return frame.subarray(4 + (to.includes(":") ? 62 : 42));
  }
  return { guest: guest!, host: host!, seen, ask };
}

describe("a query", () => {
  const NAMES = ["a.test", "A.Test", "data.a.test", "xa.test", "b.test", "c.b.test"];

  test.each([
    ["without rules", undefined, NAMES],
    ["with denials", { allowOut: [], denyOut: ["203.0.113.9"] }, NAMES],
    ["with domains", only("a.test", "*.b.test"), ["a.test", "A.Test", "c.b.test"]],
    ["with addresses", only("198.51.100.7"), []],
    ["with the name server in the list", only("a.test", "10.0.2.3"), NAMES],
    [
      "with inherited domains",
      { ...only("*.test", "10.0.2.3"), inherited: [only("b.test")] },
      ["b.test"],
    ],
  ])("%s reaches the server only for allowed names", async (_rules, rules, names) => {
    const { ask, seen } = await startWithServer(rules);
    for (const name of NAMES)
      expect(await ask(message(name)), name).toEqual(
        message(name, names.includes(name) ? SUCCESS : NO_SUCH_NAME),
      );
    expect(seen).toHaveLength(names.length);
  });

  test("is refused altogether if the rules deny the name server", async () => {
    const rules = {
      allow_internet_access: false,
      allow_out: ["a.test", "198.51.100.7"],
      deny_out: ["10.0.2.3"],
    };
    const { guest, host } = await startWithServer(toGuestNetwork(rules).network);
    const query = packet("10.0.2.3", {
      protocol: UDP,
      ports: [4_000, 53],
      load: message("a.test"),
    });
    expect((await answered(guest, host, [query]))[0]?.toString("hex", 34, 36)).toBe("030d");
    expect(await listAllowed(guest, host, [7, 8])).toEqual([7]);
  });

  test("for an allowed name may have EDNS, but no second name", async () => {
    const { ask, seen } = await startWithServer(only("a.test"));
    const extend = (countAt: number, count: number, more: Buffer) =>
      Buffer.concat([message("a.test"), more]).fill(count, countAt + 1, countAt + 2);
    const second = message("b.test").subarray(12);
    const update = message("a.test", 0x2800);
    for (const query of [
      extend(4, 2, second),
      extend(4, 1, second),
      extend(6, 1, address(1)),
      extend(10, 1, address(1)),
      update,
    ])
      expect((await ask(query))[3]).toBe(REFUSED & 255);
    expect(
      (await ask(extend(10, 1, Buffer.from("00002904d0000000000000", "hex")))).readUInt16BE(2),
    ).toBe(SUCCESS);
    expect(seen).toHaveLength(1);
  });

  test("for the keys that would hide a domain's server name gets no records", async () => {
    const { ask, seen } = await startWithServer(only("a.test"));
    for (const type of [64, 65])
      expect(await ask(message("a.test", QUERY, [], type))).toEqual(
        message("a.test", SUCCESS, [], type),
      );
    expect(seen).toEqual([]);
  });

  test("that is refused is logged once with its name, and crowds out no other refusal", async () => {
    const { ask, guest, host } = await startWithServer(only("a.test"));
    for (const name of ["B.test", "b.test", "x\n\x1b y.test"]) await ask(message(name));
    for (let count = 0; count < 50; count++) await ask(message(`${count}.test`));
    await listAllowed(guest, host, [7]);
    const { daemon, messages } = await control();
    await daemon.send("");
    expect(messages[0]).toBe(
      "network: refused DNS for b.test: the sandbox's rules deny it; add b.test to allow_out",
    );
    expect(messages[1]).toContain("DNS for x???y.test:");
    expect(messages.slice(20)).toEqual([expect.stringContaining("TCP to 198.51.100.7:80")]);
  });
});

describe("a domain's address", () => {
  test("is learned only from the server's answer to the filter's own query", async () => {
    const { ask, guest, host, seen } = await startWithServer(only("a.test"), (query) => [
      toAnswer(query, [address(1)]).fill(query[0]! ^ 1, 0, 1),
      toAnswer(query, [address(2)]),
    ]);
    for (let count = 0; count < 4; count++)
      expect(await ask(message("a.test"))).toEqual(message("a.test", SUCCESS, [address(2)]));
    expect(new Set(seen.map((query) => query.readUInt16BE())).size).toBeGreaterThan(1);
    const load = toAnswer(seen[0]!, [address(3)]);
    await passed(host, guest, [
      packet("10.0.2.15", { from: "10.0.2.3", protocol: UDP, ports: [53, 4_000], load }),
    ]);
    expect(await listAllowed(guest, host, [1, 2, 3])).toEqual([2]);
  });

  test("is learned along a chain of CNAMEs that the guest follows, until the domain is removed", async () => {
    const compressed = Buffer.from("\x03cdn\xc0\x0e", "latin1");
    const chain = [record(5, compressed), record(5, labels("edge.example")), address(7)];
    const { ask, guest, host } = await startWithServer(only("a.test"), (query) => [
      toAnswer(query, chain.splice(0, 1)),
    ]);
    const askFor = async (name: string) => (await ask(message(name))).readUInt16BE(2);
    expect(await askFor("cdn.test")).toBe(NO_SUCH_NAME);
    for (const name of ["a.test", "cdn.test", "edge.example"])
      expect(await askFor(name)).toBe(SUCCESS);
    expect(await askFor("data.cdn.test")).toBe(NO_SUCH_NAME);
    expect(await listAllowed(guest, host, [7])).toEqual([7]);
    await (await control()).daemon.send(formatGuestRules(only("b.test")));
    expect(await askFor("cdn.test")).toBe(NO_SUCH_NAME);
    expect(await listAllowed(guest, host, [7])).toEqual([]);
  });

  test("gets UDP, but no HTTP/3, whose server name the filter cannot read", async () => {
    const { ask, guest, host } = await startWithServer(only("a.test"), (query) => [
      toAnswer(query, [address(7)]),
    ]);
    await ask(message("a.test"));
    const datagrams = [123, 443].map((port) =>
      packet("198.51.100.7", { protocol: UDP, ports: [4_000, port] }),
    );
    const [outOfHops, prohibited] = ["0b00", "030d"];
    expect(
      (await answered(guest, host, datagrams)).map((one) => one.toString("hex", 34, 36)),
    ).toEqual([outOfHops, prohibited]);
  });
});

test("by TCP, each query is judged, and only the addresses of whole answers are learned", async () => {
  const server = createServer();
  onTestFinished(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const commands =
    nodeRules() +
    formatGuestRules(only("a.test")) +
    forwardTo((server.address() as AddressInfo).port);
  const { input, output, guest, host } = startWithProgram(commands, connecting("10.0.2.3", 53));
  const [allowed, denied] = [withLength(message("a.test")), withLength(message("b.test"))];
  const refusal = withLength(message("b.test", NO_SUCH_NAME));
  let [seen, received] = [Buffer.alloc(0), Buffer.alloc(0)];
  output.on("data", (bytes: Buffer) => (received = Buffer.concat([received, bytes])));
  input.write(Buffer.concat([denied, allowed, denied.subarray(0, 9)]));
  const [socket] = (await once(server, "connection")) as [Socket];
  socket.on("data", (bytes: Buffer) => (seen = Buffer.concat([seen, bytes])));
  await waitFor("the first query", () => seen.length > 0);

  const many = withLength(
    message(
      "a.test",
      SUCCESS,
      Array.from({ length: 200 }, (_, index) => address(index + 1)),
    ),
  );
  socket.write(many.subarray(0, 1_000));
  await waitFor("a part of the answer", () => received.length > 1_000);
  input.write(Buffer.concat([denied.subarray(9), allowed]));
  await passed(guest, host, []);
  socket.write(many.subarray(1_000));
  await waitFor("the second query", () => seen.length > allowed.length);
  const inner = withLength(message("a.test", SUCCESS, [address(201)]));
  const others = [
    message("a.test", SUCCESS, [record(16, inner)]),
    message("a.test", REFUSED, [address(202)]),
    message("b.test", SUCCESS, [address(203)]),
    message("a.test", SUCCESS, [address(204)]),
  ].map(withLength);
  socket.end(Buffer.concat(others));
  const expected = Buffer.concat([refusal, many, refusal, ...others]);
  await waitFor("all answers", () => received.length >= expected.length);
  expect([seen, received]).toEqual([Buffer.concat([allowed, allowed]), expected]);
  expect(await listAllowed(guest, host, [1, 200, 201, 202, 203, 204])).toEqual([1, 200, 204]);
});

describe("behind the node's proxy", () => {
  const NODE = { mode: "internet", proxy: "http://proxy:3128" } as const;

  test.each([
    ["no such name", NO_SUCH_NAME],
    ["a failure", 0x8182],
    ["a referral", 0x8100],
  ])("%s becomes the fallback address, and no record for IPv6", async (_name, flags) => {
    const { ask } = await startWithServer(undefined, (query) => [toAnswer(query, [], flags)], NODE);
    const answer = await ask(message("a.test"));
    expect([answer.toString("hex", 0, 8), answer.subarray(-4).join(".")]).toEqual([
      "1234818000010001",
      FALLBACK_ADDRESS,
    ]);
    expect(await ask(message("a.test", QUERY, [], 28))).toEqual(message("a.test", SUCCESS, [], 28));
  });

  test.each(["10.0.2.3", "fec0::3"])("a question to a silent %s gets it too", async (server) => {
    const { ask } = await startWithServer(undefined, () => [], NODE);
    expect((await ask(message("a.test"), server)).subarray(-4).join(".")).toBe(FALLBACK_ADDRESS);
  });

  test.each([
    ["a success", NODE, "a.test", SUCCESS, 1],
    ["a local name", NODE, "db.internal", NO_SUCH_NAME, 1],
    ["a name without a domain", NODE, "db", NO_SUCH_NAME, 1],
    ["another type", NODE, "a.test", NO_SUCH_NAME, 15],
    ["a node without a proxy", {}, "a.test", NO_SUCH_NAME, 1],
  ])("the server's answer passes for %s", async (_what, node, name, flags, type) => {
    const { ask } = await startWithServer(undefined, (query) => [toAnswer(query, [], flags)], node);
    expect(await ask(message(name, QUERY, [], type))).toEqual(message(name, flags, [], type));
  });
});
