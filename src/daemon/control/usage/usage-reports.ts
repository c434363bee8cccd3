/**
 * Sums up the usage of all members. Each member's ledger is also copied by the two members after it
 * in the order of their names, so that usage outlives a node that is down or removed.
 */
import { z } from "zod";
import {
  AppError,
  HOUR_MS,
  LIMITS,
  USAGE_PERIODS,
  addCounters,
  combineCounters,
  errorText,
  hourStart,
  isAppError,
  periodStart,
  usageCountersSchema,
  type UsageReport,
  type UsageRequest,
  type UsageRow,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol, type RpcHandlers } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import { newestRows, rowKey, type HourRow, type Ledger } from "./ledger.ts";
import { readHistory } from "./usage-history.ts";
import type { UsageMeter } from "./usage-meter.ts";

const COPIES = 2;
const COPY_PAGE = 2_000;
const POSITION = "usage-copied/";
/** Row with an id that changes at each restore on this node. */
const RESTORE_ID = "usage-restore-id";
/** Rows with the last such id of each member whose rows were copied. */
const COPIED_RESTORE = "usage-copied-restore/";

const word = z.string().max(512);
const keyPart = word.regex(/^[^/]*$/);
/** In a sum, `hour` is the start of the period. */
export const usageRowsSchema = z.array(
  z.object({ hour: keyPart, ledger: keyPart, project: keyPart, counters: usageCountersSchema }),
);
const querySchema = z.object({
  project: word.optional(),
  since: word,
  until: word,
  period: z.enum(USAGE_PERIODS),
});
type Query = z.infer<typeof querySchema>;

const usageProtocol = defineProtocol({
  id: "usage",
  subject: "a question about usage",
  methods: {
    /** Sums of every ledger that the node has. */
    sums: {
      request: querySchema,
      response: z.object({ rows: usageRowsSchema }),
      timeoutMs: 30_000,
    },
    /** A page of the node's own ledger, or of all ledgers of a node that has a `restore_id`. */
    rows: {
      request: z.object({ after: word, all: z.boolean().optional() }),
      response: z.object({ ledger: word, rows: usageRowsSchema, restore_id: word.optional() }),
      timeoutMs: 30_000,
    },
  },
});

export interface UsageReportDeps extends NodeDeps<
  "clock" | "random" | "catalog" | "transport" | "members" | "isUp"
> {
  readonly ledger: Ledger;
  readonly meter: Pick<UsageMeter, "update" | "ledgerId">;
}

export interface UsageReports {
  /** @throws AppError invalid_request */
  report(request: UsageRequest): Promise<UsageReport>;
  /** Fetches what is new in the ledgers that this node copies. Never rejects. */
  copy(): Promise<void>;
  /** Reads the rows of all members, each once. @param warnings gets what may be missing */
  history(warnings: string[]): AsyncIterable<readonly HourRow[]>;
  /** Adds the rows of a backup. What the cluster has counted already does not count again. */
  restore(pages: AsyncIterable<readonly HourRow[]>): Promise<void>;
}

/** @throws AppError invalid_request */
function toQuery({ project, since, until, period = "total" }: UsageRequest, nowMs: number): Query {
  const untilMs = until === undefined ? nowMs + 1 : Date.parse(until);
  const from = since ?? periodStart(hourStart(untilMs - 1), "month", "");
  // Hours are compared as text, which needs years of four digits.
  const isValid = (ms: number) => ms >= 0 && ms < Date.UTC(9999, 0);
  if (isValid(Date.parse(from)) && isValid(untilMs) && Date.parse(from) < untilMs) {
    return {
      project,
      period,
      since: hourStart(Date.parse(from)),
      until: hourStart(untilMs + HOUR_MS - 1),
    };
  }
  const detail = "must be before until, and both between the years 1970 and 9998";
  throw new AppError("invalid_request", `since ${detail}`, {
    meta: { errors: [{ pointer: "/since", detail }] },
  });
}

/** @throws AppError invalid_request */
async function sumRows(
  ledger: Ledger,
  { project, since, until, period }: Query,
): Promise<HourRow[]> {
  const sums = new Map<string, HourRow>();
  for await (const row of ledger.rows(since)) {
    if (row.hour >= until) break;
    if (project !== undefined && row.project !== project) continue;
    const sum = { ...row, hour: periodStart(row.hour, period, since) };
    const key = rowKey(sum);
    sums.set(key, { ...sum, counters: addCounters(sums.get(key)?.counters, row.counters) });
    if (sums.size > LIMITS.usageRows) {
      const message =
        "the report has too many rows: choose a longer period, a shorter time, or one project";
      throw new AppError("invalid_request", message);
    }
  }
  return [...sums.values()];
}

/** Adds up the ledgers, each once. */
function mergeLedgers(rows: readonly HourRow[]): UsageRow[] {
  const sums = new Map<string, UsageRow>();
  for (const { hour, project, counters } of newestRows(rows)) {
    const key = `${hour}/${project}`;
    sums.set(key, { project, period_start: hour, ...addCounters(sums.get(key), counters) });
  }
  const round = (amount: number) => Math.round(amount * 1_000) / 1_000;
  return [...sums]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([, row]) => ({ ...row, ...combineCounters(row, undefined, round) }));
}

export function createUsageReports(deps: UsageReportDeps): UsageReports {
  const { transport, members, catalog, ledger, meter, isUp, clock, random } = deps;
  const handlers: RpcHandlers<typeof usageProtocol.methods> = {
    async sums(query) {
      await meter.update();
      return { rows: await sumRows(ledger, query) };
    },
    async rows({ after, all = false }) {
      const rows: HourRow[] = [];
      for await (const row of ledger.rows(after)) {
        if ((all || row.ledger === meter.ledgerId) && rows.push(row) === COPY_PAGE) break;
      }
      const restore_id = (await catalog.table("setting").get(RESTORE_ID)) as string | undefined;
      return { ledger: meter.ledgerId, rows, restore_id };
    },
  };
  serveRpc(transport, usageProtocol, handlers);
  const client = createRpcClient(deps, usageProtocol, handlers);

  const readSums = async (nodeId: string, query: Query): Promise<HourRow[]> => {
    return (await client.call(nodeId, "sums", query)).rows;
  };

  /** Copies all rows of a member once after each restore there: no other node may have them. */
  const copyRestored = async (nodeId: string, restoreId: string): Promise<void> => {
    const key = COPIED_RESTORE + nodeId;
    if ((await catalog.table("setting").get(key)) === restoreId) return;
    for (let after = ""; ;) {
      const { rows } = await client.call(nodeId, "rows", { after, all: true });
      const last = rows[COPY_PAGE - 1];
      if (last === undefined) {
        return ledger.keepCopies(rows, { table: "setting", key, value: restoreId });
      }
      await ledger.keepCopies(rows);
      after = rowKey(last);
    }
  };

  const copyFrom = async (nodeId: string): Promise<void> => {
    const key = POSITION + nodeId;
    const known = (await catalog.table("setting").get(key)) as
      { ledger: string; hour: string } | undefined;
    // The last hour that was copied may have grown, and a late write may have added to the one
    // before.
    let after = known === undefined ? "" : hourStart(Date.parse(known.hour) - HOUR_MS);
    let page = await client.call(nodeId, "rows", { after });
    if (page.restore_id !== undefined) await copyRestored(nodeId, page.restore_id);
    // Another data folder has the node's name now.
    if (after !== "" && page.ledger !== known?.ledger)
      page = await client.call(nodeId, "rows", { after: "" });
    for (let last = page.rows.at(-1); last !== undefined; last = page.rows.at(-1)) {
      await ledger.keepCopies(page.rows, {
        table: "setting",
        key,
        value: { ledger: page.ledger, hour: last.hour },
      });
      if (page.rows.length < COPY_PAGE) return;
      after = rowKey(last);
      page = await client.call(nodeId, "rows", { after });
    }
  };

  return {
    async report(request) {
      const query = toQuery(request, clock.now());
      const unanswered: UsageReport["unanswered"] = [];
      const found = await Promise.all(
        [members.self, ...members.others()].map(async (nodeId) => {
          try {
            return await readSums(nodeId, query);
          } catch (error) {
            if (nodeId === members.self || isAppError(error, "invalid_request")) throw error;
            unanswered.push({ node_id: nodeId, reason: errorText(error) });
            return [];
          }
        }),
      );
      const { since, until, period } = query;
      return { since, until, period, items: mergeLedgers(found.flat()), unanswered };
    },
    async copy() {
      const others = [...members.others()].sort();
      const before = others.filter((nodeId) => nodeId < members.self);
      const ring = [...others.slice(before.length), ...before];
      // The next round asks a node again that does not respond now.
      await Promise.allSettled(ring.slice(-COPIES).filter(isUp).map(copyFrom));
    },
    history: (warnings) =>
      readHistory(
        {
          nodeIds: [members.self, ...members.others()],
          readHours: (nodeId, since, until) => readSums(nodeId, { since, until, period: "hour" }),
        },
        warnings,
      ),
    async restore(pages) {
      let hasRows = false;
      for await (const rows of pages) {
        await ledger.keepCopies(rows);
        hasRows = true;
      }
      // This write also flushes the rows.
      if (hasRows) await catalog.table("setting").put(RESTORE_ID, random.uuid());
    },
  };
}
