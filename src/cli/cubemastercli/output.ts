/** Writes results as `cubemastercli` did, or as this program does. */
import type { CliIo } from "../../client/api/io.ts";
import { json, table } from "../kit/table.ts";
import { plain } from "../../client/api/plain-text.ts";

export type Detail = readonly [name: string, value: string | number];

export interface OldOutput {
  /** Writes `name: value` lines that are the whole output. */
  details(all: readonly Detail[]): void;
  /** Writes such lines above a table. */
  heading(all: readonly Detail[]): void;
  line(text: string): void;
  table(head: readonly string[], rows: readonly (readonly string[])[]): void;
  json(value: unknown): void;
}

const formatDetail = ([name, value]: Detail): string => `${name}: ${value}`;

/** As the other commands of this program write: everything to standard output. */
export function ownOutput(io: CliIo): OldOutput {
  const details = (all: readonly Detail[]) =>
    io.out(all.map((detail) => `${formatDetail(detail)}\n`));
  return {
    details,
    heading: details,
    line: (text) => io.out(`${text}\n`),
    table: (head, rows) => io.out(table(head, rows)),
    json: (value) => io.out(json(value)),
  };
}

const two = (value: number): string => String(value).padStart(2, "0");

/** `2026/05/14 20:53:18 `, in local time. */
function formatLogTime(ms: number): string {
  const at = new Date(ms);
  const date = [at.getFullYear(), two(at.getMonth() + 1), two(at.getDate())].join("/");
  return `${date} ${[at.getHours(), at.getMinutes(), at.getSeconds()].map(two).join(":")} `;
}

const GAP = 4;

/** Columns four spaces apart. Blank cells stay blank, and the last cell is not padded. */
function wideTable(rows: readonly (readonly string[])[]): string[] {
  const widths = (rows[0] ?? []).map((_, column) =>
    Math.max(...rows.map((row) => plain(row[column] ?? "").length)),
  );
  return rows
    .map((row) =>
      row
        .map((cell, at) =>
          at === row.length - 1 ? cell : plain(cell).padEnd((widths[at] ?? 0) + GAP),
        )
        .join(""),
    )
    .map((line) => `${line}\n`);
}

const INDENT = 4;

/**
 * As `cubemastercli` wrote: tables and JSON to standard output, all other lines to standard error
 * and with the time, on which scripts that read both rely. Where it wrote nothing to standard
 * output, a pipe or file there gets the lines as well, without the time.
 */
export function cubeOutput(io: CliIo): OldOutput {
  const heading = (lines: readonly string[]): void => {
    const time = formatLogTime(io.clock.now());
    io.err(lines.map((line) => `${time}${line}\n`));
  };
  const write = (lines: readonly string[]): void => {
    heading(lines);
    if (io.isOutputApart === true) io.out(lines.map((line) => `${line}\n`));
  };
  return {
    details: (all) => write(all.map(formatDetail)),
    heading: (all) => heading(all.map(formatDetail)),
    line: (text) => write([text]),
    table: (head, rows) => io.out(wideTable([head, ...rows])),
    json: (value) => io.out(json(value, INDENT)),
  };
}
