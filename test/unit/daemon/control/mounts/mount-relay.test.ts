import { duplexPair } from "node:stream";
import { expect, it, onTestFinished, vi } from "vitest";
import {
  MAX_SILENCE_MS,
  MountRelay,
  type RelayStart,
} from "../../../../../src/daemon/control/mounts/mount-relay.ts";
import { VolumeChannel } from "../../../../../src/daemon/control/mounts/volume-channel.ts";
import { AppError, FUSE_SESSION } from "../../../../../src/domain/index.ts";
import { waitFor } from "../../../../support/daemon.ts";
import { steppedClock } from "../../../../support/stepped-clock.ts";

const [LOOKUP, FORGET, OPEN, RELEASE, EIO] = [1, 2, 14, 18, -5];

function toMessage(bytes: number, code: number, id: number): Buffer {
  const message = Buffer.alloc(bytes);
  message.writeInt32LE(code, message.writeUInt32LE(bytes));
  message.writeUInt32LE(id, 8);
  return message;
}

function startRelay(beforeConnect = (): void => undefined, start?: RelayStart) {
  const clock = steppedClock();
  const servers: VolumeChannel[] = [];
  /** Ids with their errors. The id of a keep-alive is -1. */
  const responses: [number, number][] = [];
  let take: (request: Uint8Array) => void;
  const close = vi.fn<() => void>();
  const closed = new Promise<void>((resolve) => close.mockImplementation(resolve));
  const onFailure = vi.fn();
  const relay = new MountRelay(
    {
      clock,
      key: Buffer.from("own name"),
      onFailure,
      isStopping: () => false,
      attach(onRequest) {
        take = onRequest;
        const send = (bytes: Uint8Array) =>
          void responses.push([
            Buffer.from(bytes).readInt32LE(8),
            Buffer.from(bytes).readInt32LE(4),
          ]);
        return { send, close, closed, backlog: () => 0, drained: async () => undefined };
      },
      async connect() {
        beforeConnect();
        const [own, other] = duplexPair();
        servers.push(new VolumeChannel(other));
        return new VolumeChannel(own);
      },
    },
    start,
  );
  onTestFinished(() => relay.disconnect());
  return {
    clock,
    servers,
    relay,
    openSession: (id: number) => {
      const request = toMessage(FUSE_SESSION.openBytes, FUSE_SESSION.openOpcode, id);
      request.writeUInt16LE(FUSE_SESSION.flags.holdsLocks, FUSE_SESSION.flagsAt);
      take(request);
    },
    responses,
    close,
    onFailure,
    request: (id: number, opcode = LOOKUP) => take(toMessage(40, opcode, id)),
    closeFile(id: number, handle: number) {
      const request = toMessage(48, RELEASE, id);
      request.writeUInt32LE(handle, 40);
      take(request);
    },
    awaitServer: (index: number) => waitFor("a connection", async () => servers[index]),
  };
}

const readId = async ({ messages }: VolumeChannel) => (await messages.next()).value?.[8];

it("connects only for a request that needs a response", () => {
  const { request, servers } = startRelay();
  request(1, FORGET);
  expect(servers).toHaveLength(0);
  request(2);
  expect(servers).toHaveLength(1);
});

it("keeps a request for as long as the guest with the disk waits for memory", async () => {
  const beforeConnect = vi.fn<() => void>();
  const { request, awaitServer, clock, responses, onFailure } = startRelay(beforeConnect);
  request(1);
  const server = await awaitServer(0);
  expect(await readId(server)).toBe(1);
  beforeConnect.mockImplementation(() => {
    throw new AppError("no_capacity", "it waits for memory");
  });
  for (let ms = 0; ms < 5 * MAX_SILENCE_MS; ms += 10_000) {
    clock.advance(10_000);
    await new Promise(setImmediate);
  }
  await server.send(toMessage(16, 0, 1));
  await expect.poll(() => responses.filter(([id]) => id !== -1)).toEqual([[1, 0]]);
  expect(onFailure).not.toHaveBeenCalled();
});

it("gives the next server only the requests without a response", async () => {
  const { request, awaitServer, responses } = startRelay();
  request(1);
  request(2);
  const first = await awaitServer(0);
  await first.send(toMessage(16, 0, 1));
  void first.end();
  expect(await readId(await awaitServer(1))).toBe(2);
  expect(responses).toEqual([[1, 0]]);
});

it("keeps the guest waiting, then fails its request, and never sends that request again", async () => {
  const { request, awaitServer, responses, clock, onFailure } = startRelay();
  request(1);
  await readId(await awaitServer(0));
  clock.advance(MAX_SILENCE_MS - 1);
  expect(new Set(responses.map(([id]) => id))).toEqual(new Set([-1]));
  clock.advance(1);
  expect(responses.at(-1)).toEqual([1, EIO]);
  expect(onFailure).toHaveBeenCalledOnce();
  await new Promise(setImmediate);
  request(2);
  // The second connection has only asked for the cause of the silence.
  expect(await readId(await awaitServer(2))).toBe(2);
});

it("passes on no message that the guest has not requested", async () => {
  const { request, awaitServer, responses } = startRelay();
  request(1);
  await (await awaitServer(0)).send(toMessage(16, 0, 0));
  await awaitServer(1);
  expect(responses).toEqual([]);
});

it("ends the link of a guest that has too many requests under way", () => {
  const { request, close } = startRelay();
  for (let id = 1; id <= 128; id++) request(id);
  expect(close).not.toHaveBeenCalled();
  request(129);
  expect(close).toHaveBeenCalled();
});

it("names the session itself, and sends the next server nothing before the session", async () => {
  const { request, openSession, awaitServer, responses } = startRelay();
  openSession(1);
  const first = await awaitServer(0);
  expect(Buffer.from((await first.messages.next()).value!).toString()).toContain("own name");
  await first.send(toMessage(16, 0, 1));
  request(2);
  void first.end();
  await expect.poll(() => responses.at(-1)).toEqual([-2, 0]);
  request(3);
  openSession(4);
  expect(await readId(await awaitServer(1))).toBe(4);
});

it("leaves the errors of a lost volume to an agent that has a session", async () => {
  const { openSession, awaitServer, responses, clock } = startRelay();
  openSession(1);
  await readId(await awaitServer(0));
  clock.advance(MAX_SILENCE_MS);
  expect(responses.at(-1)).toEqual([-2, EIO]);
});

it("keeps the channel of a guest with an open file until the guest's next link has the session", async () => {
  const paused = startRelay();
  paused.request(1, OPEN);
  const first = await paused.awaitServer(0);
  await readId(first);
  await first.send(toMessage(16, 0, 1));
  await expect.poll(() => paused.relay.needsSession).toBe(true);
  const disconnect = vi.spyOn(paused.relay, "disconnect");
  paused.relay.link.close();
  const resumed = startRelay(undefined, { previous: paused.relay });
  resumed.closeFile(2, 1);
  const next = await resumed.awaitServer(0);
  expect(disconnect).not.toHaveBeenCalled();
  await next.send(toMessage(16, 0, 2));
  await expect.poll(() => resumed.relay.needsSession).toBe(false);
  expect(disconnect).toHaveBeenCalled();
});

it("connects once more to release the locks of a guest that has ended", async () => {
  const { relay, openSession, awaitServer } = startRelay();
  openSession(1);
  const first = await awaitServer(0);
  await first.send(toMessage(16, 0, 1));
  relay.link.close();
  void first.end();
  const released = relay.release();
  const next = await awaitServer(1);
  await next.messages.next();
  expect((await next.messages.next()).value?.[4]).toBe(FUSE_SESSION.destroyOpcode);
  await next.send(toMessage(16, 0, 0));
  await released;
});
