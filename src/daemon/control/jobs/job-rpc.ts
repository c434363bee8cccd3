/**
 * Messages between daemons about data that only one of them has: lines of a job's log, manifests
 * that a request has read, and registry credentials that came with a request (kept in memory while
 * in use, never stored).
 */
import { z } from "zod";
import {
  AppError,
  isActiveJob,
  logLineSchema,
  type JobLogLine,
  type JobRecord,
  type ImageSource,
  type ManifestDocument,
  type RegistryCredentials,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc, type RpcDeps } from "../rpc/rpc.ts";
import type { JobLog, LogRange } from "./job-log.ts";

/** Keeps responses below the transport's frame limit. */
const MAX_LINES = 2_000;
const MAX_MANIFEST_BYTES = 256 * 1024;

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
    manifest: {
      request: z.object({ key: z.string() }),
      response: z.looseObject({
        manifest: z.object({ base64: z.string(), media_type: z.string() }).optional(),
      }),
      timeoutMs: 5_000,
    },
    "job-log": {
      request: z.object({
        job_id: z.string(),
        after: z.number().int().nonnegative().optional(),
        limit: z.number().int().positive().max(MAX_LINES).optional(),
        // A node that ignores this field sends its whole log.
        last: z.number().int().positive().optional(),
      }),
      response: z.looseObject({ lines: z.array(logLineSchema) }),
    },
  },
});

export interface JobRpc {
  jobLog(nodeId: string, jobId: string, options: LogRange): Promise<readonly JobLogLine[]>;
  credentials(job: JobRecord): Promise<RegistryCredentials | undefined>;
  manifest(nodeId: string, key: string): Promise<ManifestDocument | undefined>;
}

export function createJobRpc(deps: RpcDeps): JobRpc {
  const client = createRpcClient(deps, jobProtocol);
  return {
    async jobLog(nodeId, job_id, { after, last, limit = MAX_LINES }) {
      const request = { job_id, after, last, limit: Math.min(limit, MAX_LINES) };
      return (await client.call(nodeId, "job-log", request)).lines;
    },
    async manifest(nodeId, key) {
      const { manifest } = await client.call(nodeId, "manifest", { key });
      return (
        manifest && {
          bytes: Buffer.from(manifest.base64, "base64"),
          mediaType: manifest.media_type,
        }
      );
    },
    async credentials({ submitted_to, job_id }) {
      if (submitted_to === undefined) return undefined;
      return (await client.call(submitted_to, "credentials", { job_id })).credentials;
    },
  };
}

interface JobServerDeps extends NodeDeps<"records" | "transport" | "members"> {
  readonly jobLog: JobLog;
  readonly findManifest?: ImageSource["findManifest"];
  readonly getCredentials: (jobId: string) => RegistryCredentials | undefined;
}

/** Gives credentials only to the leader of the job's template. */
export function serveJobRpc(deps: JobServerDeps): void {
  const { transport, members, records, jobLog } = deps;
  serveRpc(transport, jobProtocol, {
    "job-log": async ({ job_id, after, last, limit = MAX_LINES }) => ({
      lines: await jobLog.read(job_id, { limit, after, last }),
    }),
    manifest({ key }) {
      const found = deps.findManifest?.(key);
      if (found === undefined || found.bytes.length > MAX_MANIFEST_BYTES) return {};
      const base64 = Buffer.from(found.bytes).toString("base64");
      return { manifest: { base64, media_type: found.mediaType } };
    },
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
