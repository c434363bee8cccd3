/** Splits a guest's serial console into lines, and keeps the last ones for error reports. */
import type { Duplex } from "node:stream";

const TAIL_LINES = 40;
const QUOTED_LINES = 5;
/** Longer lines are split, because a guest may write without ever ending a line. */
const LINE_LIMIT = 2_048;

/** The kernel says this at every boot without PCI. Users would take it for a failure's cause. */
const HARMLESS = /\bPCI: Fatal: No config space access function found/;

export interface GuestConsole {
  /** The last lines, oldest first. */
  tail(): readonly string[];
}

/** Calls `onLine` for each non-blank line, with control characters removed. */
export function readConsole(stream: Duplex, onLine: (line: string) => void): GuestConsole {
  const tail: string[] = [];
  let partial = "";
  const say = (text: string) => {
    const line = text.replace(/\u001b\[[0-9;?]*[A-Za-z]|[\u0000-\u0008\u000b-\u001f\u007f]/g, "");
    if (line.trim() === "" || HARMLESS.test(line)) return;
    tail.push(line);
    if (tail.length > TAIL_LINES) tail.shift();
    onLine(line);
  };
  stream.setEncoding("utf8");
  stream.on("data", (text: string) => {
    for (const [at, part] of text.split("\n").entries()) {
      if (at > 0) say(partial);
      partial = at > 0 ? part : partial + part;
      while (partial.length > LINE_LIMIT) {
        say(partial.slice(0, LINE_LIMIT));
        partial = partial.slice(LINE_LIMIT);
      }
    }
  });
  stream.on("end", () => {
    say(partial);
    partial = "";
  });
  return { tail: () => [...tail] };
}

/** Ends the message of a boot's error. */
export const quoteConsole = (tail: readonly string[]): string =>
  tail.length === 0
    ? "the console is empty"
    : `the console's last lines: ${tail.slice(-QUOTED_LINES).join("; ")}`;
