import { Readable } from "node:stream";
import { expect, test } from "vitest";
import { type Refusal, limitMessages } from "../../../../src/client/mcp/message-limits.ts";

const PING = '{"id":2,"method":"ping"}\n';
const LARGE = `{"id":9,"content":"${"x".repeat(16 * 1024 ** 2)}"}`;
const TOO_LARGE = "the message is larger than the limit of 16 MiB";

test.each([
  ["at its start", `{"jsonrpc":"2.0","id":"a","params":${LARGE}}`, "a", TOO_LARGE],
  ["at its end", `{"params":${LARGE},"id":1,"jsonrpc":"2.0"}\r`, 1, TOO_LARGE],
  ["only in its parameters", `{"params":${LARGE}}`, undefined, TOO_LARGE],
  [
    "and deep parameters",
    `{"id":1,"params":${"[".repeat(100)}${"]".repeat(100)}}`,
    1,
    "the message has more than 100 levels of objects and arrays",
  ],
])("a message with an id %s is refused, and the others pass", async (_what, line, id, message) => {
  const bytes = Buffer.from(`${PING}${line}\n${PING}`);
  const parts = Array.from({ length: Math.ceil(bytes.length / 65_536) }, (_, at) =>
    bytes.subarray(at * 65_536, (at + 1) * 65_536),
  );
  const refusals: Refusal[] = [];
  const passed = limitMessages(Readable.from(parts), (refusal) => refusals.push(refusal));
  expect(await Array.fromAsync(passed, String)).toEqual([PING, PING]);
  expect(refusals).toEqual([{ id, message }]);
});
