/**
 * Messages between daemons about data that only one of them has: lines of a job's log, and registry
 * credentials that came with a request (kept in memory while in use, never stored).
 */
import { z } from "zod";
import {
  AppError,
  isActiveJob,
  logLineSchema,
  type JobLogLine,
  type JobRecord,
  type RegistryCredentials,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc, type RpcDeps } from "../rpc/rpc.ts";
import type { JobLog } from "./job-log.ts";

/** Keeps responses below the transport's frame limit. */
const MAX_LINES = 2_000;

export const jobProtocol = defineProtocol({
  id: "ask",
  subject: "the question",
  methods: {
    credentials: {
      request: z.object({ job_id: z.string() }),
      response: z.looseObject({
        credentials: z.object({ username: z.string(), password: z.string() }).optional(),
      }),
    },
    "job-log": {
      request: z.object({
        job_id: z.string(),
        after: z.number().int().nonnegative().optional(),
        limit: z.number().int().positive().max(MAX_LINES).optional(),
      }),
      response: z.looseObject({ lines: z.array(logLineSchema) }),
    },
  },
});

export interface JobRpc {
  jobLog(
    nodeId: string,
    jobId: string,
    options: { after?: number; limit?: number },
  ): Promise<readonly JobLogLine[]>;
  credentials(job: JobRecord): Promise<RegistryCredentials | undefined>;
}

export function createJobRpc(deps: RpcDeps): JobRpc {
  const client = createRpcClient(deps, jobProtocol);
  return {
    async jobLog(nodeId, job_id, { after, limit = MAX_LINES }) {
      const request = { job_id, after, limit: Math.min(limit, MAX_LINES) };
      return (await client.call(nodeId, "job-log", request)).lines;
    },
    async credentials({ submitted_to, job_id }) {
      if (submitted_to === undefined) return undefined;
      return (await client.call(submitted_to, "credentials", { job_id })).credentials;
    },
  };
}

interface JobServerDeps extends NodeDeps<"records" | "transport" | "members"> {
  readonly jobLog: JobLog;
  readonly getCredentials: (jobId: string) => RegistryCredentials | undefined;
}

/** Gives credentials only to the leader of the job's template. */
export function serveJobRpc(deps: JobServerDeps): void {
  const { transport, members, records, jobLog } = deps;
  serveRpc(transport, jobProtocol, {
    "job-log": async ({ job_id, after, limit = MAX_LINES }) => ({
      lines: await jobLog.read(job_id, { limit, ...(after === undefined ? {} : { after }) }),
    }),
    credentials({ job_id }, peer) {
      const job = records.get("job", job_id);
      const leader = records.get("leader", job?.template_id ?? "")?.node_id;
      if (job === undefined || !isActiveJob(job) || leader !== members.findNode(peer)) {
        throw new AppError("not_leader", `job ${job_id} is not led by the requesting node`);
      }
      return { credentials: deps.getCredentials(job.job_id) };
    },
  });
}
