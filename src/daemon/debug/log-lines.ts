/** Prepares lines of the daemon's log, in any of its formats, and of jobs' logs for a bundle. */
import { stripVTControlCharacters } from "node:util";
import { REDACTED, type JobLogLine } from "../../domain/index.ts";
import { redactFields } from "./fields.ts";
import type { CleanText } from "./texts.ts";

type Fields = Record<string, unknown>;

const PAIR = / (\w+)=("(?:[^"\\]|\\.)*"?|\S*)/g;
/** Time and sender as journalctl prints them, or time and level of the format `pretty`. */
const HEAD =
  /^(?:(\d{4}-\S+|\w{3} +\d+ [\d:]+) \S+ \S+: )?(?:<\d>|([\d:.]{12}) (debug|info|warn|error) +)?/;
/** Messages of the daemon, of Node.js and of systemd. Anything else may be a quoted file. */
const SENTENCE = /^(\s+at )?[A-Za-z][\w.'-]*(:? |$)/;
/**
 * Errors that may quote a request's values. A log outlives its templates and sandboxes, so these
 * values may be unknown by now.
 */
const OF_GUEST = /^(build_step_|guest_boot_|guest_probe_|(driver|snapshot)_failed|file_|command_)/;

function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function parseFields(given: string): Fields {
  const line = stripVTControlCharacters(given).replace(/^\ufeff|\r$/g, "");
  const [head = "", journalTime, time = journalTime, level] = HEAD.exec(line) ?? [];
  const text = line.slice(head.length);
  if (text.startsWith("{")) return (parsed(text) as Fields | undefined) ?? { time, msg: REDACTED };
  if (!SENTENCE.test(text)) return { time, msg: REDACTED };
  // The error with which a daemon has exited has no fields, whatever it quotes.
  const pairs = text.startsWith("error: ") ? [] : [...text.matchAll(PAIR)];
  const fields = pairs.map(([, name = "", value = ""]): [string, unknown] => {
    if (value.startsWith('"')) return [name, parsed(value) ?? REDACTED];
    // A number under another name may be a text that a guest has printed.
    const isNumber = /(^|_)(ms|bytes|count|number|status|code|port|lines)$/.test(name);
    return [name, isNumber ? (parsed(value) ?? value) : value];
  });
  return { time, level, msg: text.slice(0, pairs[0]?.index), ...Object.fromEntries(fields) };
}

/** Returns the line as JSON, with the fields that are allowed. */
export function redactLogLine(line: string, clean: CleanText): string {
  const { stack, ...fields } = parseFields(line);
  const isOfGuest = typeof fields["code"] === "string" && OF_GUEST.test(fields["code"]);
  const redacted = redactFields(fields, isOfGuest ? () => REDACTED : clean);
  if (typeof fields["msg"] === "string") redacted["msg"] = clean(fields["msg"]);
  if (typeof stack === "string") redacted["stack"] = stack.match(/(?<=^ {4})at .*/gm)?.map(clean);
  return `${JSON.stringify(redacted)}\n`;
}

/** Build output also has the level info. These patterns identify the daemon's own lines. */
const OWN_LINE = new RegExp(
  `^(${[
    ...["phase [A-Z_4]+$", "requested by \\S+$", "building on \\S+$", "image \\S+ is sha256:"],
    ...["artifact rfs-", "\\S+ has fetched rfs-", "replica on \\S+ is READY$", "template tpl-"],
    ...["booting with ", "ready \\d+ ms after", "(command )?started; asking ", "redo [A-Z_]+ on "],
  ].join("|")})`,
);

/** Reports whether the line is known to be the daemon's own, and not a guest's. */
export const isOwnLine = ({ level, message }: JobLogLine): boolean =>
  level === "info" ? OWN_LINE.test(message) : level !== "debug" && !message.startsWith("console: ");
