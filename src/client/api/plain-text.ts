/**
 * Makes all text safe to print, because terminals obey the control characters in names, labels and
 * messages. Commands print through `createPrinter`, so they escape nothing themselves.
 */

/** A sequence with which the program itself moves the cursor or sets a colour. */
export interface TerminalControl {
  readonly control: string;
}

/**
 * A string is at most one line: only a line break at its end is printed as such. So a reason that
 * is put into a message cannot begin a line of its own. Several lines are a list.
 */
export type Output = string | TerminalControl | readonly Output[];

/** Returns to the start of a terminal's line, and empties the line. */
export const CLEAR_LINE: TerminalControl = { control: "\r\u001b[2K" };

const CONTROL = /[\u0000-\u0008\u000b-\u001f\u007f-\u009f]/g;

/** JSON and TOML have this notation too, so their strings keep their values. */
const toEscape = (char: string): string => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`;

/** Returns a text as it is printed within a line. Layouts need that for their widths. */
export const plain = (text: string): string =>
  text.replaceAll(/\r\n?|\n/g, " ").replaceAll(CONTROL, toEscape);

/** Splits a text whose line breaks are the program's own, such as JSON or the help. */
export const toLines = (text: string): string[] => text.split(/(?<=\n)/);

export function formatOutput(output: Output): string {
  if (typeof output !== "string")
    return "control" in output ? output.control : output.map(formatOutput).join("");
  return output.endsWith("\n") ? `${plain(output.slice(0, -1))}\n` : plain(output);
}

/** Makes `out` or `err` of `CliIo`. */
export const createPrinter =
  (write: (text: string) => unknown) =>
  (output: Output): void =>
    void write(formatOutput(output));
