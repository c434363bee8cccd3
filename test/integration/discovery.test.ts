/** The channel between holders of a cluster's secret, on real sockets. */
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { afterEach, describe, expect, onTestFinished, test } from "vitest";
import { AppError } from "../../src/domain/index.ts";
import { createDiscovery } from "../../src/gossip/discovery/discovery.ts";
import { HANDSHAKE_MS, MAX_STRANGERS } from "../../src/gossip/discovery/server.ts";
import { GREETING, deriveKey } from "../../src/gossip/discovery/wire.ts";
import { PeerWorld, makeMembers, until } from "../support/p2p.ts";
import { realClock } from "../support/real-clock.ts";
import { openRecordingRelay } from "../support/recording-relay.ts";
import { findFreePorts } from "../support/secret-site.ts";
import { recordingLog } from "../support/source-ports.ts";
import { steppedClock } from "../support/stepped-clock.ts";
import { scaled } from "../support/time-scale.ts";

const SECRET = "a secret of more than thirty-two characters";
const OTHER_SECRET = "another secret of more than thirty-two characters";
const LIMITS = { timeoutMs: scaled(20_000) };
const world = new PeerWorld();
afterEach(() => world.end());

const addressOf = (port: number) => `/ip4/127.0.0.1/tcp/${port}`;

/** Starts a node that responds with the request in capitals. Its secret may be changed. */
async function startNode(first: string | undefined = SECRET, clock = realClock) {
  const [port = 0] = await findFreePorts(1);
  const log = recordingLog();
  const file: { secret: string | undefined } = { secret: first };
  const readSecret = async () => {
    if (file.secret === undefined) throw new AppError("config_invalid", "the file is gone");
    return file.secret;
  };
  const address = addressOf(port);
  const discovery = createDiscovery({ listen: address, peers: [], readSecret, clock, log });
  onTestFinished(() => discovery.close());
  const heard: string[] = [];
  discovery.handle(async (body) => {
    heard.push(Buffer.from(body).toString());
    return Buffer.from(String(heard.at(-1)).toUpperCase());
  });
  await discovery.listen();
  const ask = async (to: string, text = "hello") =>
    Buffer.from(await discovery.request(to, Buffer.from(text), LIMITS)).toString();
  return { discovery, port, address, file, log, heard, ask };
}

async function connectStranger(port: number): Promise<Socket> {
  const socket = connect(port, "127.0.0.1").on("error", () => undefined);
  onTestFinished(() => void socket.destroy());
  await once(socket.resume(), "connect");
  return socket;
}

describe("nodes with the same secret", () => {
  test("exchange requests, also by name and with themselves", async () => {
    const [a, b] = [await startNode(), await startNode()];
    expect(await a.ask(b.address)).toBe("HELLO");
    expect(await a.ask(`/dns4/localhost/tcp/${b.port}`, "x".repeat(200_000))).toHaveLength(200_000);
    expect(await a.ask(a.address, "")).toBe("");
  });

  test("get the handler's error with its code", async () => {
    const [a, b] = [await startNode(), await startNode()];
    b.discovery.handle(() => Promise.reject(new AppError("no_quorum", "two are down")));
    await expect(a.ask(b.address)).rejects.toMatchObject({
      code: "no_quorum",
      message: "two are down",
    });
  });

  test("show neither the secret nor their messages, and agree on a new key each time", async () => {
    const [a, b] = [await startNode(), await startNode()];
    const relay = await openRecordingRelay(b.port);
    onTestFinished(() => relay.close());
    await a.ask(addressOf(relay.port), "a private request");
    await a.ask(addressOf(relay.port), "a private request");
    const all = Buffer.concat(relay.recorded());
    for (const hidden of [SECRET, await deriveKey(SECRET), "private", "PRIVATE"]) {
      expect(all.includes(hidden)).toBe(false);
    }
    // The server's key exchange names the curve X25519, and then has a public key.
    const keys = all.toString("hex").match(/03001d20.{64}/g);
    expect(new Set(keys).size).toBe(2);
  });

  test("refuse a request over the limit", async () => {
    const [a, b] = [await startNode(), await startNode()];
    const asked = a.ask(b.address, "x".repeat(300_000));
    await expect(asked).rejects.toMatchObject({ code: "peer_unreachable" });
    expect(b.heard).toEqual([]);
  });
});

describe("a request fails", () => {
  test("with another secret, which the other side logs once", async () => {
    const [a, b] = [await startNode(), await startNode(OTHER_SECRET)];
    const refusal = { code: "cluster_mismatch", message: "it has another cluster secret" };
    await expect(a.ask(b.address)).rejects.toMatchObject(refusal);
    await expect(a.ask(b.address)).rejects.toMatchObject(refusal);
    expect(b.heard).toEqual([]);
    expect(b.log.lines).toEqual([expect.stringContaining("another cluster secret was refused")]);
    a.file.secret = OTHER_SECRET;
    expect(await a.ask(b.address)).toBe("HELLO");
  });

  test("while either side cannot read its secret", async () => {
    const [a, b] = [await startNode(), await startNode()];
    await a.ask(b.address);
    b.file.secret = undefined;
    await expect(a.ask(b.address)).rejects.toMatchObject({ code: "cluster_mismatch" });
    await expect(b.ask(a.address)).rejects.toMatchObject({ code: "config_invalid" });
  });

  test("at a member without a secret", async () => {
    const [a, member] = [await startNode(), await world.peer()];
    await expect(a.ask(String(member.addresses()[0]))).rejects.toMatchObject({
      code: "cluster_mismatch",
      message: expect.stringContaining("no usable cluster_secret_file") as unknown,
    });
  });

  test("where nothing listens", async () => {
    const [a, b] = [await startNode(), await startNode()];
    b.discovery.close();
    const failure = { code: "peer_unreachable", message: "nothing listens there" };
    await expect(a.ask(b.address)).rejects.toMatchObject(failure);
  });

  test.each([
    ["before the greeting", Buffer.alloc(0)],
    ["after the greeting", GREETING],
  ])("in time if the other side is silent %s", async (_when, sent) => {
    const clock = steppedClock();
    const a = await startNode(SECRET, clock);
    const [port = 0] = await findFreePorts(1);
    let received = 0;
    const server = createServer((socket) => {
      socket.on("error", () => undefined).on("data", (bytes) => (received += bytes.length));
      socket.write(sent);
    }).listen(port, "127.0.0.1");
    onTestFinished(() => void server.close());
    const asked = a.ask(addressOf(port));
    await until(() => received > sent.length);
    clock.advance(LIMITS.timeoutMs);
    await expect(asked).rejects.toMatchObject({ message: "no response in time" });
  });

  test("with the signal's reason", async () => {
    const [a, b] = [await startNode(), await startNode()];
    const stopping = new AbortController();
    b.discovery.handle(() => new Promise(() => stopping.abort(new Error("stopping"))));
    const limits = { ...LIMITS, signal: stopping.signal };
    await expect(a.discovery.request(b.address, Buffer.of(), limits)).rejects.toThrow("stopping");
  });
});

describe("connections without the secret", () => {
  test("end after a time, at each step", async () => {
    const clock = steppedClock();
    const [a, b] = [await startNode(), await startNode(SECRET, clock)];
    const [silent, greeting] = [await connectStranger(b.port), await connectStranger(b.port)];
    greeting.write(GREETING);
    await once(greeting, "data");
    clock.advance(HANDSHAKE_MS);
    await until(() => silent.destroyed && greeting.destroyed);
    expect(await a.ask(b.address)).toBe("HELLO");
  });

  test("are limited in number, and keep no node out", async () => {
    const [a, b] = [await startNode(), await startNode(SECRET, steppedClock())];
    const strangers: Socket[] = [];
    for (let at = 0; at < MAX_STRANGERS + 10; at++) strangers.push(await connectStranger(b.port));
    expect(await a.ask(b.address)).toBe("HELLO");
    await until(() => strangers.slice(0, 11).every(({ destroyed }) => destroyed));
    expect(strangers.filter(({ destroyed }) => !destroyed)).toHaveLength(MAX_STRANGERS - 1);
  });

  test("end when they send something else than TLS", async () => {
    const b = await startNode(SECRET, steppedClock());
    const stranger = await connectStranger(b.port);
    stranger.write(GREETING);
    await once(stranger, "data");
    stranger.write("GET / HTTP/1.1\r\nhost: a\r\n\r\n");
    await until(() => stranger.destroyed);
    expect(b.heard).toEqual([]);
  });
});

describe("the members' port", () => {
  test("serves both protocols while libp2p runs, and the secret's afterwards", async () => {
    const [a, b] = [await startNode(), await startNode()];
    const member = await world.peer({ listen: [b.address], sharedPort: b.discovery.sharedPort });
    const other = await world.peer();
    makeMembers([member, other]);
    member.handle("join", async (_from, body) => body);
    expect(await other.dial([b.address], LIMITS)).toBe(member.peerId);
    expect([...(await other.request(member.peerId, "join", Uint8Array.of(7), LIMITS))]).toEqual([
      7,
    ]);
    expect(await a.ask(b.address)).toBe("HELLO");
    await member.close();
    await expect.poll(() => a.ask(b.address)).toBe("HELLO");
  });

  test("is taken back when libp2p cannot start", async () => {
    const [a, b] = [await startNode(), await startNode()];
    const started = world.peer({ listen: [a.address], sharedPort: b.discovery.sharedPort });
    await expect(started).rejects.toMatchObject({ code: "config_invalid" });
    await expect.poll(() => a.ask(b.address)).toBe("HELLO");
  });

  test("is named in the error if it is in use", async () => {
    const { address } = await startNode();
    const readSecret = async () => SECRET;
    const options = {
      listen: address,
      peers: [],
      readSecret,
      clock: realClock,
      log: recordingLog(),
    };
    await expect(createDiscovery(options).listen()).rejects.toThrow(`p2p_listen = ${address}`);
  });
});
