/**
 * Keeps the limits of record-limits.ts exact when requests come at once, also through different
 * nodes. Before a node writes a record, it reserves a place with itself and with a majority of the
 * voters, and learns their other reservations. Two majorities share a voter, so of two requests at
 * least one counts the other. A voter keeps a reservation until it has the record.
 *
 * Only records cause a refusal. A request that meets reservations, which may still fail, withdraws
 * its own and tries again.
 */
import { z } from "zod";
import { KeyedLock, LIMITS, backoffMs, toProjectKey } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol, type RpcHandlers } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc, type RpcClient } from "../rpc/rpc.ts";
import { LIMITED_KINDS, readLimitUse, toLimitError, type LimitScope } from "./record-limits.ts";

/** Longer than the time limits of a reservation's requests and of the write together. */
const KEPT_MS = 20_000;
const RETRY = { firstMs: 20, maxMs: 500 };

const word = z.string().max(1_024);
const reservationSchema = z.object({
  kind: z.enum(LIMITED_KINDS),
  project: word.optional(),
  reservation_id: word,
});

const PROTOCOL = defineProtocol({
  id: "limits",
  subject: "a reservation under a limit",
  methods: {
    reserve: {
      request: reservationSchema,
      response: z.looseObject({ used: z.number(), reservation_ids: z.array(word) }),
    },
    release: {
      /** `record_id` names the record that may have been written. */
      request: reservationSchema.extend({ record_id: word.optional() }),
      response: z.looseObject({}),
    },
  },
});

type Methods = typeof PROTOCOL.methods;
type Reservation = z.infer<typeof reservationSchema>;
type Release = (recordId?: string) => void;

interface NodeCount {
  readonly nodeId: string;
  readonly used: number;
  readonly reservation_ids: readonly string[];
}

/**
 * Runs work that may write the new record with this id, if the limit has room for that record.
 * @throws AppError as `toLimitError`
 */
export type WithinLimit = <T>(scope: LimitScope, id: string, write: () => Promise<T>) => Promise<T>;

export type ReservationDeps = NodeDeps<
  "clock" | "random" | "records" | "members" | "transport" | "catchUp"
>;

const toKey = (scope: LimitScope): string => `${scope.kind} ${toProjectKey(scope)}`;

/** Holds the reservations that this node was asked for. */
function createHandlers(deps: ReservationDeps): RpcHandlers<Methods> {
  const { clock, records } = deps;
  const held = new Map<string, Map<string, { cancel(): void }>>();
  const drop = (reservation: Reservation): void => {
    const timers = held.get(toKey(reservation));
    timers?.get(reservation.reservation_id)?.cancel();
    timers?.delete(reservation.reservation_id);
    if (timers?.size === 0) held.delete(toKey(reservation));
  };
  return {
    reserve(reservation) {
      const timers = held.getOrInsertComputed(toKey(reservation), () => new Map());
      timers.getOrInsertComputed(reservation.reservation_id, () =>
        clock.after(KEPT_MS, () => drop(reservation)),
      );
      return { used: readLimitUse(deps, reservation).used, reservation_ids: [...timers.keys()] };
    },
    async release({ record_id: id, ...reservation }) {
      const { kind } = reservation;
      // After a failed read the record may exist, so the reservation stays until it expires.
      if (id !== undefined && records.get(kind, id) === undefined) await records.read(kind, id);
      drop(reservation);
      return {};
    },
  };
}

export class Reservations {
  readonly #deps: ReservationDeps;
  readonly #rpc: RpcClient<Methods>;
  /** This node's requests try again one at a time, so that they don't keep meeting each other. */
  readonly #retries = new KeyedLock();

  constructor(deps: ReservationDeps) {
    const handlers = createHandlers(deps);
    this.#deps = deps;
    this.#rpc = createRpcClient(deps, PROTOCOL, handlers);
    serveRpc(deps.transport, PROTOCOL, handlers);
  }

  withinLimit: WithinLimit = async (scope, id, write) => {
    const deadlineMs = this.#deps.clock.monotonic() + LIMITS.nameWaitMs;
    const release =
      (await this.#attempt(scope)) ??
      (await this.#retries.run(toKey(scope), () => this.#retry(scope, deadlineMs)));
    try {
      return await write();
    } finally {
      release(id);
    }
  };

  async #retry(scope: LimitScope, deadlineMs: number): Promise<Release> {
    const { clock, random } = this.#deps;
    for (let attempt = 1; ; attempt++) {
      const release = await this.#attempt(scope);
      if (release !== undefined) return release;
      if (clock.monotonic() >= deadlineMs)
        throw toLimitError(scope, readLimitUse(this.#deps, scope));
      // Nodes that wait equally long would meet again.
      const [byte = 0] = random.bytes(1);
      await clock.sleep(backoffMs(RETRY, attempt) * (0.5 + byte / 256));
    }
  }

  /** @returns undefined if other requests may take the last places */
  async #attempt(scope: LimitScope): Promise<Release | undefined> {
    const { catchUp } = this.#deps;
    const read = () => readLimitUse(this.#deps, scope);
    const isFull = ({ used, limit } = read()) => used >= limit;
    // Another node may just have deleted a record, or raised the limit.
    if (isFull()) await catchUp();
    if (isFull()) throw toLimitError(scope, read());
    const { counts, release } = await this.#reserve(scope);
    const reserved = new Set(counts.flatMap(({ reservation_ids }) => reservation_ids)).size;
    // Far below the limit, the record fits even if each node has counted other records.
    if (counts.reduce((sum, { used }) => sum + used, reserved) <= read().limit) return release;
    await catchUp(counts.map(({ nodeId }) => nodeId));
    const { used, limit } = read();
    if (used + reserved <= limit) return release;
    release();
    return undefined;
  }

  /** Without a majority it goes on with the nodes that respond: the write then needs a quorum. */
  async #reserve(scope: LimitScope): Promise<{ counts: NodeCount[]; release: Release }> {
    const { members, random } = this.#deps;
    const reservation = { ...scope, reservation_id: random.uuid() };
    const voters = members.voters()?.nodes ?? [members.self];
    const counts: NodeCount[] = [];
    const majority = Promise.withResolvers<undefined>();
    const requests = [...new Set([members.self, ...voters])].map((nodeId) => {
      const note = (response: Omit<NodeCount, "nodeId">): void => {
        counts.push({ ...response, nodeId });
        const votes = counts.filter((count) => voters.includes(count.nodeId)).length;
        if (2 * votes > voters.length) majority.resolve(undefined);
      };
      const done = this.#rpc.call(nodeId, "reserve", reservation).then(note, () => undefined);
      return { nodeId, done };
    });
    await Promise.race([majority.promise, Promise.all(requests.map(({ done }) => done))]);
    const release: Release = (record_id) => {
      // A release must not overtake its reservation. One that is lost only delays other requests.
      for (const { nodeId, done } of requests) {
        done
          .then(() => this.#rpc.call(nodeId, "release", { ...reservation, record_id }))
          .catch(() => undefined);
      }
    };
    return { counts: [...counts], release };
  }
}
