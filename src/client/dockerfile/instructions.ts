/** Splits a Dockerfile into instructions: directives, comments, continued lines, here-documents. */
import { nextWord, splitWords, withoutQuotes, type Escape } from "./words.ts";

export interface Heredoc {
  readonly name: string;
  readonly content: string;
  /** The name has no quotes: variables in the content are replaced. */
  readonly expands: boolean;
  /** Written as `<<-`: leading tabs are stripped from each line. */
  readonly dropsTabs: boolean;
}

export interface Flag {
  readonly name: string;
  /** Undefined for a flag without `=`. */
  readonly value: string | undefined;
}

export interface Instruction {
  /** First line, from 1. */
  readonly line: number;
  /** In capitals. */
  readonly name: string;
  readonly flags: readonly Flag[];
  /** The text after the flags, in one line. */
  readonly rest: string;
  readonly heredocs: readonly Heredoc[];
  /** Written after ONBUILD: it runs in the stages that begin with this one. */
  readonly isTrigger: boolean;
}

export interface Dockerfile {
  readonly escape: Escape;
  readonly instructions: readonly Instruction[];
}

export type Refuse = (line: number, text: string) => void;

const DIRECTIVE = /^\s*#\s*([A-Za-z][\w-]*)\s*=\s*(\S[^]*)$/;
const HEREDOC = /^(\d*)<<(-?)([^<]+)$/;
const BARE_ARROWS = /^\d*<<-?$/;

/** Only these directives are removed from the comments that begin the file. */
function readEscape(lines: readonly string[], refuse: Refuse): Escape {
  for (const [at, text] of lines.entries()) {
    if (at === 0 && text.startsWith("#!")) continue;
    const [, name = "", value = ""] = DIRECTIVE.exec(text.trimEnd()) ?? [];
    if (name === "") return "\\";
    if (name.toLowerCase() !== "escape") continue;
    if (value === "\\" || value === "`") return value;
    refuse(at + 1, `escape=${value} is unknown: a backslash or a backtick can escape`);
  }
  return "\\";
}

/** Splits into words, of which `<< NAME` is one, without its blank. */
export function splitHeredocWords(text: string, escape: Escape): string[] {
  const words: string[] = [];
  for (const word of splitWords(text, escape)) {
    words.push(BARE_ARROWS.test(words.at(-1) ?? "") ? `${words.pop()}${word}` : word);
  }
  return words;
}

/** Names here-documents that begin in this line, in their order. */
function findHeredocs(text: string, escape: Escape): Omit<Heredoc, "content">[] {
  // In `$((1 << 4))`, the arrows shift a number.
  let isArithmetic = false;
  return splitHeredocWords(text, escape).flatMap((word) => {
    const wasArithmetic = isArithmetic;
    const balance = word.lastIndexOf("((") - word.lastIndexOf("))");
    if (balance !== 0) isArithmetic = balance > 0;
    if (wasArithmetic) return [];
    const [, , dash = "", written = ""] = HEREDOC.exec(word) ?? [];
    if (written === "") return [];
    try {
      const name = withoutQuotes(written, escape);
      return [{ name, expands: name === written, dropsTabs: dash === "-" }];
    } catch {
      return [];
    }
  });
}

/** Splits `--name=value` off the start. Quotes in values are removed. */
function readFlags(text: string, escape: Escape): { flags: Flag[]; rest: string } {
  const flags: Flag[] = [];
  for (let at = 0; ;) {
    const word = nextWord(text, at, escape);
    const isFlag = word?.text.startsWith("--") === true && word.text !== "--";
    if (!isFlag) return { flags, rest: text.slice(word?.text === "--" ? word.end : at).trim() };
    const equals = word.text.indexOf("=");
    const name = word.text.slice(2, equals < 0 ? undefined : equals);
    const value = equals < 0 ? undefined : word.text.slice(equals + 1);
    flags.push({ name, value });
    at = word.end;
  }
}

/** Reads lines, and knows which ones continue the one before. */
class Lines {
  readonly #lines: readonly string[];
  readonly #continued: RegExp;
  #at = 0;

  constructor(lines: readonly string[], escape: Escape) {
    this.#lines = lines;
    const char = escape === "\\" ? "\\\\" : escape;
    this.#continued = new RegExp(`(^|[^${char}])${char}[ \\t]*$`);
  }

  /** Returns the next instruction in one line; undefined at the end of the file. */
  next(): { line: number; text: string } | undefined {
    let begun: number | undefined;
    let whole = "";
    while (this.#at < this.#lines.length) {
      const text = this.#lines[this.#at++] ?? "";
      if (/^\s*(#|$)/.test(text)) continue;
      begun ??= this.#at;
      const isContinued = this.#continued.test(text);
      whole += isContinued ? text.replace(this.#continued, "$1") : text;
      if (!isContinued) break;
    }
    return begun === undefined ? undefined : { line: begun, text: whole.trim() };
  }

  /** Calls `refuse` if the here-document's terminator is missing. */
  heredoc({ name, dropsTabs }: Omit<Heredoc, "content">, refuse: (text: string) => void): string {
    const content: string[] = [];
    const begun = this.#at;
    while (this.#at < this.#lines.length) {
      const text = this.#lines[this.#at++] ?? "";
      if ((dropsTabs ? text.replace(/^\t+/, "") : text) === name) {
        return content.map((line) => `${line}\n`).join("");
      }
      content.push(text);
    }
    const near = content.findIndex((text) => text.trim() === name);
    const cause = near < 0 ? "" : `: line ${begun + near + 1} has blanks around it`;
    refuse(`the line ${name} that ends <<${name} is missing${cause}`);
    return "";
  }
}

/** Reads all instructions. Every error is reported to `refuse`. */
export function readInstructions(text: string, refuse: Refuse): Dockerfile {
  const written = text.replaceAll(/\r\n?/g, "\n").split("\n");
  const escape = readEscape(written, refuse);
  const lines = new Lines(written, escape);
  const instructions: Instruction[] = [];
  for (let found = lines.next(); found !== undefined; found = lines.next()) {
    const { line } = found;
    const [, trigger, word = "", after = ""] =
      /^(ONBUILD\s+)?(\S+)\s*([^]*)$/i.exec(found.text) ?? [];
    const name = word.toUpperCase();
    const { flags, rest } = readFlags(after, escape);
    const isOpen = ["RUN", "COPY", "ADD"].includes(name);
    const heredocs: Heredoc[] = [];
    for (const begun of isOpen ? findHeredocs(rest, escape) : []) {
      const content = lines.heredoc(begun, (text) => refuse(line, text));
      heredocs.push({ ...begun, content });
    }
    instructions.push({ line, name, flags, rest, heredocs, isTrigger: trigger !== undefined });
  }
  return { escape, instructions };
}

/** The content without the tabs that `<<-` drops. */
export const heredocText = ({ content, dropsTabs }: Heredoc): string =>
  dropsTabs ? content.replaceAll(/^\t+/gm, "") : content;
