/**
 * Implements the `Log` port: `<priority>text key=value` lines for journald, coloured lines on a
 * terminal, JSON elsewhere. Values whose key names a secret are never printed. Errors are printed
 * with their chain of causes, and unexpected ones (not AppError) with their stack.
 */
import { fstatSync } from "node:fs";
import { pino, type DestinationStream } from "pino";
import {
  errorText,
  isAppError,
  timestampNow,
  type Clock,
  type Log,
  type LogFields,
} from "../../domain/index.ts";

export type LogLevel = "debug" | "info" | "warn" | "error";
export type LogFormat = "auto" | "json" | "pretty" | "journal";
const LEVELS: Readonly<Record<LogLevel, { priority: number; colour: number }>> = {
  debug: { priority: 7, colour: 90 },
  info: { priority: 6, colour: 36 },
  warn: { priority: 4, colour: 33 },
  error: { priority: 3, colour: 31 },
};
const SECRET = /password|secret|token|authorization|cookie|credential/i;

/** Nested fields are searched for secrets down to this depth; deeper values are not printed. */
const MAX_DEPTH = 4;

/** Hides secrets and turns errors into text. */
export function printable(fields: LogFields, depth = 0): LogFields {
  return Object.fromEntries(
    Object.entries(fields).flatMap(([key, value]): [string, unknown][] => {
      if (SECRET.test(key)) return [[key, "[hidden]"]];
      if (!(value instanceof Error)) return [[key, printableValue(value, depth)]];
      const text: [string, unknown] = [key, errorText(value)];
      if (isAppError(value)) return [text, ["code", value.code]];
      return [text, ["stack", value.stack]];
    }),
  );
}

function printableValue(value: unknown, depth: number): unknown {
  if (typeof value === "bigint") return String(value);
  if (typeof value !== "object" || value === null || "toJSON" in value) return value;
  if (depth === MAX_DEPTH) return "[deep]";
  if (value instanceof Error) return errorText(value);
  if (ArrayBuffer.isView(value)) return `[${value.byteLength} bytes]`;
  if (Array.isArray(value)) return value.map((item) => printableValue(item, depth + 1));
  return printable(value as LogFields, depth + 1);
}

const CONTROL = /[\u0000-\u001f\u007f-\u009f]/g;
/**
 * Escapes control characters: text from an image or a client must not control a terminal or the
 * journal.
 */
const visible = (text: string): string =>
  text.replaceAll(CONTROL, (it) => `\\x${it.charCodeAt(0).toString(16).padStart(2, "0")}`);

const pair = ([key, value]: [string, unknown]): string => {
  const text = (typeof value === "string" ? value : JSON.stringify(value)) ?? "";
  return `${key}=${/[\s"=]/.test(text) || text === "" ? JSON.stringify(text) : text}`;
};

/** Converts one JSON line of pino to a line of text. */
function textLine(line: string, journal: boolean): string {
  const { level, time, msg, ...rest } = JSON.parse(line) as Record<string, unknown>;
  const { priority, colour } = LEVELS[level as LogLevel];
  const fields = Object.entries(rest).map(pair).join(" ");
  const text = visible(`${String(msg)}${fields === "" ? "" : ` ${fields}`}`);
  if (journal) return `<${priority}>${text}\n`;
  const clock = String(time).slice(11, 23);
  return `\x1b[90m${clock}\x1b[0m \x1b[${colour}m${String(level).padEnd(5)}\x1b[0m ${text}\n`;
}

/**
 * `auto` chooses the journal when standard error is connected to it, colours on a terminal, and
 * JSON otherwise.
 */
export function chooseFormat(
  format: LogFormat,
  output: { fd: number; isTTY?: boolean },
  journalStream: string | undefined,
): Exclude<LogFormat, "auto"> {
  if (format !== "auto") return format;
  const { dev, ino } = fstatSync(output.fd);
  if (journalStream === `${dev}:${ino}`) return "journal";
  return output.isTTY === true ? "pretty" : "json";
}

export interface LevelledLog extends Log {
  /** Takes effect at once for this log and all its children. */
  setLevel(level: LogLevel): void;
}

export function createLog(options: {
  level: LogLevel;
  format: Exclude<LogFormat, "auto">;
  clock: Clock;
  write: (line: string) => void;
  /** Also gets each line, always as JSON. */
  keep?: (line: string) => void;
}): LevelledLog {
  const { format, clock, write, keep } = options;
  const stream: DestinationStream = {
    write(line) {
      keep?.(line);
      write(format === "json" ? line : textLine(line, format === "journal"));
    },
  };
  const logger = pino(
    {
      // Children of pino keep the level they were created with, so `wrap` checks the level itself.
      level: "debug",
      base: null,
      timestamp: () => `,"time":"${timestampNow(clock)}"`,
      formatters: { level: (label) => ({ level: label }) },
    },
    stream,
  );
  let least = LEVELS[options.level].priority;
  const wrap = (target: typeof logger): Log => {
    const at =
      (level: LogLevel) =>
      (message: string, fields: LogFields = {}) => {
        if (LEVELS[level].priority <= least) target[level](printable(fields), message);
      };
    return {
      debug: at("debug"),
      info: at("info"),
      warn: at("warn"),
      error: at("error"),
      child: (fields) => wrap(target.child(printable(fields))),
    };
  };
  return { ...wrap(logger), setLevel: (level) => (least = LEVELS[level].priority) };
}
