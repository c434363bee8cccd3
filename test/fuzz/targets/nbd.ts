/** Bytes from a QEMU to the disk server. */
import assert from "node:assert/strict";
import { MAX_READ_BYTES, NbdSession, type NbdEvent } from "../../../src/runtime/nbd/protocol.ts";
import { NBD_EXPORT, clientFlags, goOption, option, request } from "../../support/nbd.ts";
import type { Target } from "../target.ts";

const reads = [request(0, 1, 0, 4_096), request(0, 2, 65_536, 131_072), request(3, 3, 0, 0)];

export const nbd: Target = () => ({
  session: {
    samples: [
      Buffer.concat([
        clientFlags(3),
        option(8),
        goOption(NBD_EXPORT.name),
        ...reads,
        request(2, 4, 0, 0),
      ]),
      Buffer.concat([clientFlags(1), goOption("other", 6), option(1, NBD_EXPORT.name), ...reads]),
    ],
    isStream: true,
    read({ pieces }) {
      const session = new NbdSession(NBD_EXPORT);
      const events: NbdEvent[] = [];
      for (const piece of [Buffer.alloc(0), ...pieces]) {
        session.push(piece);
        for (let event = session.next(); event !== undefined; event = session.next()) {
          assert.notEqual(events.at(-1)?.kind, "close");
          events.push(event);
          if (event.kind !== "read") continue;
          assert.ok(event.length <= MAX_READ_BYTES);
          assert.ok(event.offset >= 0 && event.offset + event.length <= NBD_EXPORT.sizeBytes);
        }
      }
      return events.some(({ kind }) => kind === "read") ? events : undefined;
    },
  },
});
