import { expect, test } from "vitest";
import { MAX_READ_BYTES, NbdSession, type NbdEvent } from "../../../../src/runtime/nbd/protocol.ts";
import { NBD_EXPORT, clientFlags, goOption, option, request } from "../../../support/nbd.ts";

/** Returns the events after the greeting. */
function talk(...sent: Buffer[]): NbdEvent[] {
  const session = new NbdSession(NBD_EXPORT);
  session.push(Buffer.concat(sent));
  const events: NbdEvent[] = [];
  for (let event = session.next(); event !== undefined; event = session.next()) events.push(event);
  return events.slice(1);
}
const opened = (...sent: Buffer[]) =>
  talk(clientFlags(3), goOption(NBD_EXPORT.name), ...sent).slice(1);
const field = (event: NbdEvent | undefined, at: number) =>
  event?.kind === "send" ? event.bytes.readUInt32BE(at) : undefined;

test("a read within the disk is passed on", () => {
  expect(opened(request(0, 7, NBD_EXPORT.sizeBytes - 512, 512))).toEqual([
    { kind: "read", cookie: 7n, offset: NBD_EXPORT.sizeBytes - 512, length: 512 },
  ]);
});

test.each([
  ["a read beyond the end", request(0, 1, NBD_EXPORT.sizeBytes - 511, 512)],
  ["a read whose end overflows", request(0, 1, 2n ** 64n - 1n, 512)],
  ["a read that is too long", request(0, 1, 0, MAX_READ_BYTES + 1)],
  ["a trim", request(4, 1, 0, 512)],
])("%s gets EINVAL, and the connection goes on", (_, sent) => {
  const [refusal, next] = opened(sent, request(0, 2, 0, 1));
  expect(field(refusal, 4)).toBe(22);
  expect(next?.kind).toBe("read");
});

test("a write closes the connection", () => {
  expect(opened(request(1, 1, 0, 28), request(0, 2, 0, 1))).toEqual([
    { kind: "close", problem: "a write to a read-only disk" },
  ]);
});

test("no other disk than the VM's own can be opened or listed", () => {
  const [unknown, list, closed] = talk(
    clientFlags(3),
    goOption("cd".repeat(32)),
    option(3),
    option(1, ""),
  );
  expect([field(unknown, 12), field(list, 12)]).toEqual([0x80000006, 0x80000001]);
  expect(closed).toEqual({ kind: "close", problem: "another disk is wanted" });
});

test("an option cannot make the server buffer much", () => {
  const head = option(7, Buffer.alloc(10_000)).subarray(0, 16);
  expect(talk(clientFlags(3), head)).toEqual([{ kind: "close", problem: "an option is too long" }]);
});
