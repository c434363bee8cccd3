/** Writes usage as CSV (RFC 4180). */
import { stringify } from "csv-stringify/sync";

export const USAGE_COUNTERS = [
  "sandbox_seconds",
  "cpu_seconds",
  "memory_mib_seconds",
  "disk_mib_seconds",
  "network_in_bytes",
  "network_out_bytes",
  "api_in_bytes",
  "api_out_bytes",
] as const;

type Row = Readonly<
  Record<"project" | "period_start", string> & Record<(typeof USAGE_COUNTERS)[number], number>
>;

const MONTH = "jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec";
/**
 * Texts that a spreadsheet takes for a formula, a number, a truth value or a date, even in quotes.
 */
const NOT_TEXT = new RegExp(`^[^a-z]|^(true|false)$|^(${MONTH})[a-z]*-?\\d[\\d-]*$`, "i");

/** A leading apostrophe makes a spreadsheet keep the text. No project's name has one. */
const textCell = (text: string) => ({
  value: NOT_TEXT.test(text) ? `'${text}` : text,
  quoted_string: true,
});

export const usageCsv = (rows: readonly Row[]): string =>
  stringify([...rows], {
    header: true,
    columns: ["project", "period_start", ...USAGE_COUNTERS],
    record_delimiter: "windows",
    cast: { string: (text, { column }) => (column === "project" ? textCell(text) : text) },
  });
