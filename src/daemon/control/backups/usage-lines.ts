/**
 * Usage as lines of a backup. Such a line is an empty owner record with one more field, because
 * the format has only lines that are records.
 */
import { z } from "zod";
import { OWNER_PREFIX, USAGE_COUNTERS, hourStart, toCarrier } from "../../../domain/index.ts";
import type { HourRow } from "../usage/ledger.ts";
import { checked, parseJson } from "./format.ts";

/** Few enough to handle between two turns of the event loop. */
export const USAGE_LINE_ROWS = 1_000;

const ID = `${OWNER_PREFIX}usage`;
const RECORD = {
  kind: "cluster",
  id: ID,
  value: toCarrier("owner", ID, { node_id: "", epoch: 0, stale: [] }),
};
const LINE_START = `{"usage":`;

/** These texts become parts of the keys of rows, which sort by the hour. */
const keyPart = z.string().regex(/^[^/]{0,512}$/);
const hour = z
  .string()
  .regex(/^\d{4}-/)
  .refine((text) => !Number.isNaN(Date.parse(text)) && hourStart(Date.parse(text)) === text);
/** Further counters at the end are ignored, so that the list can grow. */
const counters = z.array(z.number().nonnegative()).min(USAGE_COUNTERS.length);
const lineSchema = z.object({ usage: z.array(z.tuple([hour, keyPart, keyPart, counters])) });

export function formatUsageLine(rows: readonly HourRow[]): string {
  const usage = rows.map((row) => [
    row.hour,
    row.ledger,
    row.project,
    USAGE_COUNTERS.map((name) => row.counters[name]),
  ]);
  return `${JSON.stringify({ usage, ...RECORD })}\n`;
}

export const isUsageLine = (line: string): boolean => line.startsWith(LINE_START);

/** @throws AppError backup_invalid */
export function parseUsageLine(line: string): HourRow[] {
  const { usage } = checked(lineSchema, parseJson(line, "usage"), "usage");
  return usage.map(([hour, ledger, project, amounts]) => {
    const named = USAGE_COUNTERS.map((name, index) => [name, amounts[index]]);
    return { hour, ledger, project, counters: Object.fromEntries(named) as HourRow["counters"] };
  });
}
