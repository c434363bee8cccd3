/** The history of the service that tests of the HTTP layer and the page use. */
import {
  HISTORY_SPANS,
  stepStart,
  type History,
  type HistoryRange,
  type HistoryService,
  type ResourceUse,
} from "../../src/domain/index.ts";

const GIB = 1024 ** 3;

const useAt = (index: number): ResourceUse => ({
  sandboxes: 12 + Math.round(8 * Math.sin(index / 12)),
  cpus_used: 3 + 2 * Math.sin(index / 5),
  cpus_total: 8,
  memory_used_bytes: Math.round((9 + 4 * Math.sin(index / 12)) * GIB),
  memory_total_bytes: 24 * GIB,
  disk_used_bytes: 76 * GIB + index * 2 ** 26,
  disk_total_bytes: 200 * GIB,
});

/** Has a gap, as after a restart. */
function aHistory(range: HistoryRange): History {
  const { spanS, stepS } = HISTORY_SPANS[range];
  const until = stepStart(Date.now() / 1_000, stepS);
  const since = until - spanS;
  const points = Array.from({ length: spanS / stepS + 1 }, (_, index) => ({
    at: since + index * stepS,
    ...useAt(index),
  }));
  points.splice(30, 8);
  return { since, until, step_s: stepS, points, unanswered: [] };
}

export const fakeHistory: HistoryService = {
  latest: async () => ({
    items: ["node-a", "node-b.example.org"].map((node_id, index) => ({
      node_id,
      ...useAt(index * 20),
    })),
    unanswered: [{ node_id: "node-c", reason: "node-c cannot be reached" }],
  }),
  read: async ({ range }) => aHistory(range),
  ofSandbox: async (_id, range) => aHistory(range),
};
