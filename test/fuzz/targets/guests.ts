/** Bytes from a guest, whose root user can send anything, and from the programs that run it. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { Duplex, PassThrough } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import { toEntry } from "../../../src/daemon/http/envd/entries.ts";
import { VERBS } from "../../../src/runtime/exec/contract.ts";
import { readEntries } from "../../../src/runtime/agent/entries.ts";
import {
  FRAME_BYTES,
  SessionReader,
  MARK,
  RESPONSE,
  encode,
  type Part,
} from "../../../src/runtime/agent/frames.ts";
import { startCommand } from "../../../src/runtime/agent/guest-commands.ts";
import { AgentConnection } from "../../../src/runtime/agent/agent-connection.ts";
import { measureGuest } from "../../../src/runtime/agent/guest-use.ts";
import { findUser } from "../../../src/domain/guest/agent/guest-users.ts";
import { watchFolder } from "../../../src/runtime/agent/guest-watch.ts";
import { readNote } from "../../../src/runtime/agent/process-note.ts";
import { readConsole } from "../../../src/runtime/vm/guests/console.ts";
import { joinStates } from "../../../src/runtime/qemu/memory/device-state.ts";
import { readForwards } from "../../../src/runtime/qemu/network/forwards.ts";
import { Qmp } from "../../../src/runtime/qemu/qmp.ts";
import { realClock as clock } from "../../support/real-clock.ts";
import { generateExamples } from "../examples.ts";
import {
  codes,
  collect,
  isPlainError,
  parseJson,
  mapValues,
  shortText,
  some,
  type Parsers,
  type Target,
} from "../target.ts";

export function frame(type: number, stream: number, ...parts: Part[]): Buffer {
  const payload = encode(...parts);
  return encode(payload.length, type, stream, payload);
}

export const WELCOME = encode(MARK, frame(RESPONSE.welcome, 0, 0n));
const SESSION = encode(
  ...[MARK, frame(RESPONSE.output, 9, "of a former host"), WELCOME],
  ...[
    frame(RESPONSE.process, 7, 42, 0, "{}"),
    frame(RESPONSE.listed, 0),
    frame(RESPONSE.log, 0, 0n, "line"),
  ],
  ...[
    frame(RESPONSE.time, 1, 1_700_000_000n, 5n),
    frame(RESPONSE.taken, 7, 1),
    frame(RESPONSE.exited, 7, 3, 0),
  ],
);

const openChannel = () =>
  new Duplex({ read: () => undefined, write: (_bytes, _encoding, done) => done() });

/** Runs the callback with a connection that delivers one response a turn, and then closes. */
async function overConnection<T>(
  responses: readonly Buffer[],
  use: (connection: AgentConnection) => Promise<T>,
) {
  const channel = openChannel();
  const random = { bytes: (length: number) => new Uint8Array(length), uuid: () => "" };
  const connection = new AgentConnection(channel, { clock, random, onLog: () => undefined });
  const respond = async () => {
    for (const bytes of responses) {
      channel.push(bytes);
      await nextTurn();
    }
    connection.close();
  };
  const [result] = await Promise.all([use(connection), respond()]);
  return result;
}

const whole = (stream: number, bytes: Buffer): Buffer =>
  encode(
    frame(RESPONSE.output, stream, bytes.subarray(0, FRAME_BYTES)),
    frame(RESPONSE.done, stream, 0, 0),
  );

const COMMAND = { argv: ["sh"], env: [], user: "", workingDir: "" };

const AGENT_PARSERS: Parsers = {
  session: {
    samples: [SESSION],
    refuses: (error) => codes("sandbox_unavailable")(error) || "errno" in (error as Error),
    read: ({ pieces }) =>
      overConnection(pieces, (connection) =>
        Promise.all([connection.ready, connection.clockOffset()]),
      ),
  },
  usage: {
    samples: ["MemTotal:  900 kB\nMemFree: 100 kB\n", "1428\n"],
    async read({ bytes }) {
      const use = await overConnection(
        [WELCOME, ...[1, 2, 3, 4, 5, 6, 7].map((id) => whole(id, bytes))],
        measureGuest,
      );
      const { container, ...guest } = use;
      assert.ok(
        [...Object.values(guest), ...Object.values(container ?? {})].every(
          (value) => Number.isFinite(value) && value >= 0,
        ),
      );
      return use;
    },
  },
  start: {
    samples: [encode(42)],
    maxBytes: FRAME_BYTES,
    read: ({ bytes }) =>
      overConnection(
        [WELCOME, ...[1, 2].map((id) => whole(id, Buffer.of())), frame(RESPONSE.started, 3, bytes)],
        async (connection) => (await startCommand(connection, COMMAND)).pid || undefined,
      ),
  },
  watch: {
    samples: [encode(1, 0x100, 0, 4, "new", 1, 0x200, 0, 4, "old")],
    read: ({ bytes }) =>
      overConnection(
        [WELCOME, frame(RESPONSE.watched, 1, 0, 1), whole(1, bytes)],
        async (connection) =>
          some(await collect((await watchFolder(connection, "/srv", false)).changes())),
      ),
  },
};

const entry = (mode: number, ...texts: string[]): Buffer => {
  const fields = encode(mode, 1, 2, 0o100644, 9n, 1_700_000_000n, 5n, ...texts);
  return encode(4 + fields.length, fields);
};
const ACCOUNTS = { find: () => findUser("", "", ""), userName: String, groupName: String };

export const agent: Target = () => ({
  ...AGENT_PARSERS,
  frames: {
    samples: [SESSION],
    isStream: true,
    maxBytes: 4 * FRAME_BYTES,
    refuses: isPlainError,
    read({ pieces }) {
      const reader = new SessionReader(({ type }) => type === RESPONSE.welcome);
      return some(pieces.flatMap((piece) => [...reader.read(piece)]));
    },
  },
  entries: {
    samples: [encode(entry(0o100644, "a", "", "user.e2b.k", "v"), entry(0o120777, "l", "a"))],
    read: ({ bytes }) => some(readEntries(bytes, "/srv").map((file) => toEntry(file, ACCOUNTS))),
  },
  note: {
    samples: [{ command: ["sh", "-c"], note: { tag: "a" } }],
    read: ({ bytes }) => some(readNote(bytes).command),
  },
  users: {
    samples: ["root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/home/app:\nstaff:x:50:app,root\n"],
    read: ({ text }) => findUser("app", text, text),
    refuses: codes("invalid_request"),
  },
});

/** A state of QEMU: its head, a section with the sizes of memory, and one with a page of zeros. */
const STATE = Buffer.from(
  [
    "5145564d 00000003 01 00000002 0372616d 00000000 00000004",
    "0000000000001004 0161 0000000000001000 0000000000000000 0000000000000010 7e00000002",
    "08 000b 0000 03 00000002 0000000000000002 0161 00 0000000000000010 7e00000002",
  ]
    .join("")
    .replaceAll(" ", ""),
  "hex",
);

export const drivers: Target = () => ({
  ...mapValues(VERBS, ({ response: respond }) => ({
    samples: generateExamples(respond),
    read: ({ text }) => respond.safeParse(parseJson(text)).data,
  })),
  console: {
    samples: ["[ 0.1] Linux\r\n\x1b[1;32mgrün\x1b[0m\n\nlast"],
    isStream: true,
    async read({ pieces }) {
      const lines: string[] = [];
      const stream = new PassThrough();
      readConsole(stream, (line) => lines.push(line));
      for (const piece of pieces) stream.write(piece);
      await once(stream.end(), "end");
      return some(lines);
    },
  },
  QMP: {
    samples: [
      { id: 1, return: { status: "running" } },
      { id: 1, error: { desc: "no" } },
      { event: "STOP", data: {}, timestamp: { seconds: 1, microseconds: 2 } },
    ],
    isStream: true,
    async read({ pieces }) {
      const channel = openChannel();
      const qmp = new Qmp(channel, clock);
      const responses = Promise.allSettled([qmp.execute("stop"), qmp.execute("cont")]);
      for (const piece of [...pieces, '\n{"id":2,"return":true}\n', null]) channel.push(piece);
      const [first, second] = await responses;
      return second.status === "fulfilled" ? first.status : undefined;
    },
  },
  state: { samples: [STATE], read: ({ bytes }) => joinStates(bytes, STATE), refuses: isPlainError },
  forwards: shortText(
    (text) => some(Object.entries(readForwards(text))),
    ["  TCP[HOST_FORWARD]  13       127.0.0.1 40123       10.0.2.15  8080     0     0\r\n"],
  ),
});
