/** The sessions of host folders, with the real holder process, and requests as an agent sends them. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, it, onTestFinished } from "vitest";
import { FolderLocks } from "../../src/client/folders/folder-locks.ts";
import { FolderServer } from "../../src/client/folders/folder-server.ts";
import { OPCODE, pack } from "../../src/client/folders/fuse-messages.ts";
import { FUSE_SESSION } from "../../src/domain/index.ts";

const { EAGAIN, EBADF, EINVAL } = constants.errno;
const [SETLK, READ_LOCK, WRITE_LOCK] = [32, 0, 1];
let source: string;
let unique = 0n;

beforeEach(() => {
  source = mkdtempSync(join(tmpdir(), "tc-locks-"));
  writeFileSync(join(source, "file"), "");
});
afterEach(() => rmSync(source, { recursive: true }));

async function connect(
  sandbox: string,
  { ids = pack(0n, 0n), lastUnique = unique, read_only = false } = {},
) {
  const server = new FolderServer({ source, read_only });
  const locks = new FolderLocks(server, `${source} ${sandbox}`, read_only);
  onTestFinished(() => locks.release().then(() => server.close()));
  const send = async (opcode: number, node: bigint, ...parts: Buffer[]) => {
    const body = Buffer.concat(parts);
    const head = pack(40 + body.length, opcode, ++unique, node, 0n, 0n);
    return (await locks.respond(Buffer.concat([head, body])))!;
  };
  const session = await send(FUSE_SESSION.openOpcode, 1n, pack(0n), ids, pack(lastUnique));
  const node = (await send(OPCODE.lookup, 1n, Buffer.from("file\0"))).readBigUInt64LE(16);
  const handle = (await send(OPCODE.open, node, pack(0n))).subarray(16, 24);
  const sendLock = async (rest: Buffer) =>
    Math.abs((await send(SETLK, node, handle, rest)).readInt32LE(4));
  const lock = (type = WRITE_LOCK, start = 0n, end = 9n) =>
    sendLock(pack(7n, start, end, type, 0, 0n));
  return { locks, lock, sendLock, ids: session.subarray(24, 40) };
}

it("keeps the locks for the client's next process, until the guest ends", async () => {
  const [first, other] = [await connect("a"), await connect("b")];
  expect(await first.lock()).toBe(0);
  first.locks.disconnect();
  expect(await other.lock()).toBe(EAGAIN);
  const next = await connect("a", first);
  expect(next.ids).toEqual(first.ids);
  expect(await other.lock()).toBe(EAGAIN);
  await next.locks.release();
  expect(await other.lock()).toBe(0);
});

it("tells a fork that the locks are not its own", async () => {
  const original = await connect("a");
  await original.lock();
  const fork = await connect("b", original);
  expect(fork.ids).not.toEqual(original.ids);
  expect(await fork.lock()).toBe(EAGAIN);
});

it("releases the locks of a guest that was rolled back, and tells the guest", async () => {
  const { ids, lock } = await connect("a");
  const lastUnique = unique;
  await lock();
  expect((await connect("a", { ids, lastUnique })).ids).not.toEqual(ids);
  expect(await (await connect("b")).lock()).toBe(0);
});

it("refuses malformed locks, and write locks in a read-only folder", async () => {
  const { lock, sendLock } = await connect("a", { read_only: true });
  expect(await lock()).toBe(EBADF);
  expect(await lock(9)).toBe(EINVAL);
  expect(await lock(READ_LOCK, 5n, 4n)).toBe(EINVAL);
  expect(await lock(READ_LOCK, 0n, -1n)).toBe(EINVAL);
  expect(await sendLock(pack(1))).toBe(EINVAL);
  expect(await lock(READ_LOCK)).toBe(0);
});
