/** Text output: tables with fitting columns, `name: value` lines, sizes. */
import { formatBytes } from "../../domain/core.ts";
import { plain, type Output, toLines } from "../../client/api/plain-text.ts";

/** Columns two spaces apart, as wide as their widest cell; an empty cell is shown as `-`. */
export function table(head: readonly string[], rows: readonly (readonly string[])[]): string[] {
  const cells = [head, ...rows.map((row) => row.map((cell) => plain(cell) || "-"))];
  const widths = head.map((_, column) =>
    Math.max(...cells.map((row) => (row[column] ?? "").length)),
  );
  return cells
    .map((row) =>
      row
        .map((cell, column) => cell.padEnd(widths[column] ?? 0))
        .join("  ")
        .trimEnd(),
    )
    .map((line) => `${line}\n`);
}

/** `name: value` lines; pairs without a value are left out. */
export const lines = (pairs: readonly (readonly [string, unknown])[]): string[] =>
  pairs
    .filter(([, value]) => value !== undefined && value !== "")
    .map(([name, value]) => `${name}: ${String(value)}\n`);

/** Space on the responding node's disk, which is less than the size where a file has holes. */
export const diskText = (bytes: number | undefined): string =>
  bytes === undefined ? "" : formatBytes(bytes);

export const json = (value: unknown, indent = 2): string[] =>
  toLines(`${JSON.stringify(value, null, indent)}\n`);

/** Puts an empty line between the sections. */
export const sections = (...parts: readonly Output[]): Output =>
  parts.map((part, at) => (at === 0 ? part : ["\n", part]));
