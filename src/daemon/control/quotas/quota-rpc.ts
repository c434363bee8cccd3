/** The requests by which a node learns what a project has, and is about to get, on another node. */
import { z } from "zod";
import { amountsSchema, quotaSchema } from "../../../domain/index.ts";
import { defineProtocol } from "../rpc/protocol.ts";

const bytes = z.number().nonnegative();

const reportSchema = z.object({
  /** All but its templates and snapshots, with the claims that were granted. */
  used: amountsSchema,
  sandbox_bytes: bytes,
  volume_bytes: bytes,
  checkpoint_bytes: bytes,
  upload_bytes: bytes,
  build_bytes: bytes,
  cache_bytes: bytes,
  /** Claims that are not decided yet. */
  waiting: z.array(z.object({ ticket: z.number(), amounts: amountsSchema })),
  /** Granted claims for templates and snapshots, whose records may not have spread yet. */
  templates: z.array(z.object({ id: z.string(), bytes })),
  /** Time until its oldest start leaves the window. */
  start_frees_in_ms: z.number().optional(),
});
export type NodeReport = z.infer<typeof reportSchema>;

/** The responses of the members to one survey. */
export interface Reports {
  readonly byNode: ReadonlyMap<string, NodeReport>;
  /** Their reports are made from the inventory. */
  readonly unanswered: readonly string[];
}

const project = z.string().max(256);
const ticket = z.number().int().nonnegative();

export const quotaProtocol = defineProtocol({
  id: "quotas",
  subject: "a question about a project's use",
  methods: {
    report: {
      /** Claims that the node makes after this request get a later ticket. */
      request: z.object({ project, ticket }),
      response: reportSchema,
      timeoutMs: 5_000,
    },
    /** Asks the arbiter about all claims that wait on the sender. */
    arbitrate: {
      request: z.object({
        project,
        node_id: z.string().max(256),
        /** At least that of each claim. */
        ticket,
        /** The ticket of the latest survey that has reached the sender. */
        latest_survey: ticket,
        /** As the sender knows them. */
        limits: quotaSchema,
        holdings: z.array(z.object({ key: z.string(), amounts: amountsSchema.partial() })),
        starts: z.number().nonnegative().optional(),
      }),
      /** Without `reports`, the claims fit under the bound from the survey with this ticket. */
      response: z.object({
        ticket,
        reports: z.array(z.tuple([z.string(), reportSchema])).optional(),
        unanswered: z.array(z.string()).optional(),
      }),
      timeoutMs: 5_000,
    },
    /** Removes that much of the project's cached build steps, as far as no build needs them. */
    dropCache: {
      request: z.object({ project, bytes }),
      response: z.object({ freed_bytes: bytes }),
      timeoutMs: 30_000,
    },
  },
});
