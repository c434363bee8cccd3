/** Requests by which a leaving node gives a successor what no move takes along. */
import { z } from "zod";
import {
  AppError,
  outboxSchema,
  uploadHash,
  type ArtifactRecord,
} from "../../../../domain/index.ts";
import { uploadOriginSchema, type Uploads } from "../../builds/uploads.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { Durability } from "../../ownership/copies/durability.ts";
import { savedCheckpointSchema } from "../../ownership/copies/holder.ts";
import { defineProtocol } from "../../rpc/protocol.ts";
import { serveRpc } from "../../rpc/rpc.ts";
import type { SecretKeys } from "../../secrets/secret-keys.ts";
import type { Polls } from "../../transfer/polls.ts";
import { POLL_TIMEOUT_MS, pollSchema, type Transfer } from "../../transfer/transfer-rpc.ts";
import type { Ledger } from "../../usage/ledger.ts";
import type { UsageMeter } from "../../usage/usage-meter.ts";
import { usageRowsSchema } from "../../usage/usage-reports.ts";
import { keptEventSchema, type SandboxHistory } from "../../webhooks/sandbox-history.ts";
import type { WaitingEvents } from "../../webhooks/waiting-events.ts";

const text = z.string().max(1_024);
const stored = { response: z.object({}), timeoutMs: 30_000 };
/** The caller asks again until the work is done. */
const polled = { response: pollSchema, timeoutMs: POLL_TIMEOUT_MS };

export const handoverProtocol = defineProtocol({
  id: "handover",
  subject: "a request of a leaving node",
  methods: {
    artifact: { request: z.object({ artifact_id: text }), ...polled },
    /** The successor replaces `from` as a holder of another node's checkpoint. */
    checkpoint: { request: z.object({ saved: savedCheckpointSchema, from: text }), ...polled },
    upload: {
      request: z.object({ id: uploadHash, origin: uploadOriginSchema.optional() }),
      ...polled,
    },
    usage: { request: z.object({ rows: usageRowsSchema }), ...stored },
    webhookEvents: {
      request: z.object({ subject: text, events: outboxSchema.shape.events }),
      ...stored,
    },
    pastEvents: { request: z.object({ events: z.array(keptEventSchema) }), ...stored },
  },
});

/** The stores of a node that a leaving node empties, and a successor fills. */
export interface Stores {
  readonly swarm: {
    fetch(artifact: ArtifactRecord, options: Omit<Transfer, "source">): Promise<unknown>;
  };
  readonly durability: Pick<Durability, "listHeld" | "replaceHolder">;
  /** Absent on a node that runs no steps of builds. */
  readonly uploads?: Pick<Uploads, "listOwn" | "removeOwn" | "adopt"> | undefined;
  readonly secretKeys: Pick<SecretKeys, "listOwnUsed" | "give">;
  readonly ledger: Pick<Ledger, "rows" | "keepCopies">;
  readonly meter: Pick<UsageMeter, "update">;
  readonly waitingEvents: WaitingEvents;
  readonly sandboxHistory: Pick<SandboxHistory, "handOver" | "adopt">;
}

interface ServeDeps extends NodeDeps<"transport" | "members" | "catalog" | "records"> {
  readonly polls: Polls;
  /** @throws AppError while the daemon starts or stops */
  readonly stores: () => Stores;
}

export function serveHandovers(deps: ServeDeps): void {
  const { transport, members, catalog, records, polls, stores } = deps;
  const assertStaying = (): void => {
    if (members.isDrained(members.self)) throw new AppError("no_capacity", "it is drained");
  };
  /** The second check covers a node that has begun to leave meanwhile, and has missed the item. */
  const take = async (work: (into: Stores) => Promise<unknown>) => {
    assertStaying();
    await work(stores());
    // Flushes the rows, because the sender's disk may be deleted next.
    await catalog.merge([]);
    assertStaying();
    return {};
  };
  serveRpc(transport, handoverProtocol, {
    artifact: ({ artifact_id: id }) =>
      polls.poll(`artifact ${id}`, (options) =>
        take(async ({ swarm }) => {
          const artifact = await records.read("artifact", id);
          if (artifact !== undefined) await swarm.fetch(artifact, options);
        }),
      ),
    checkpoint: ({ saved, from }) =>
      polls.poll(`checkpoint ${saved.checkpoint_id} ${from}`, (options) =>
        take(({ durability }) => durability.replaceHolder(saved, from, options)),
      ),
    upload: ({ id, origin }) =>
      polls.poll(`upload ${id}`, () =>
        take(async ({ uploads }) => {
          if (uploads === undefined)
            throw new AppError("driver_unsupported", "it takes no uploads");
          await uploads.adopt(id, origin);
        }),
      ),
    usage: ({ rows }) => take(({ ledger }) => ledger.keepCopies(rows)),
    webhookEvents: ({ subject, events }) =>
      take(({ waitingEvents }) => waitingEvents.adopt(subject, events)),
    pastEvents: ({ events }) => take(({ sandboxHistory }) => sandboxHistory.adopt(events)),
  });
}
