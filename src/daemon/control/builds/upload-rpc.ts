/** Lists and deletes uploads on all members. */
import { z } from "zod";
import {
  AppError,
  errorText,
  projectField,
  uploadHash,
  type UploadInfo,
  type UploadList,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { activeJobIds } from "../records/records.ts";
import { defineProtocol, type RpcHandlers } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import { listUploads } from "./upload-copies.ts";
import {
  UPLOAD_KEPT_MS,
  uploadOriginSchema,
  type ClusterUploads,
  type Uploads,
} from "./uploads.ts";

const PAGE = 2_000;

const storedSchema = z.object({
  id: uploadHash,
  bytes: z.number().nonnegative(),
  usedMs: z.number(),
  origin: uploadOriginSchema.optional(),
});

const uploadProtocol = defineProtocol({
  id: "uploads",
  subject: "a question about uploads",
  methods: {
    /** A page of the node's uploads, in the order of their ids. */
    list: {
      request: z.object({ after: z.string() }),
      response: z.object({ items: z.array(storedSchema) }),
      timeoutMs: 10_000,
    },
    remove: {
      request: z.object({ id: uploadHash }),
      response: z.object({ removed: z.boolean() }),
      timeoutMs: 30_000,
    },
  },
});

export interface ClusterUploadDeps extends NodeDeps<"transport" | "members" | "records"> {
  readonly own: Pick<Uploads, "listOwn" | "removeOwn">;
}

type Found = z.infer<typeof storedSchema> & { readonly nodeId: string };

export function createClusterUploads(deps: ClusterUploadDeps): ClusterUploads {
  const { transport, members, records, own } = deps;
  const handlers: RpcHandlers<typeof uploadProtocol.methods> = {
    list({ after }) {
      const later = own.listOwn().filter(({ id }) => id > after);
      return { items: later.sort((a, b) => (a.id < b.id ? -1 : 1)).slice(0, PAGE) };
    },
    remove: async ({ id }) => ({ removed: await own.removeOwn(id) }),
  };
  serveRpc(transport, uploadProtocol, handlers);
  const client = createRpcClient(deps, uploadProtocol, handlers);

  const askAll = async <T>(ask: (nodeId: string) => Promise<T>) => {
    const results: T[] = [];
    const unanswered: UploadList["unanswered"] = [];
    const asking = [members.self, ...members.others()].map(async (nodeId) => {
      try {
        results.push(await ask(nodeId));
      } catch (error) {
        if (nodeId === members.self) throw error;
        unanswered.push({ node_id: nodeId, reason: errorText(error) });
      }
    });
    await Promise.all(asking);
    return { results, unanswered };
  };
  const listOn = async (nodeId: string): Promise<Found[]> => {
    const found: Found[] = [];
    for (;;) {
      const { items } = await client.call(nodeId, "list", { after: found.at(-1)?.id ?? "" });
      found.push(...items.map((item) => ({ ...item, nodeId })));
      if (items.length < PAGE) return found;
    }
  };
  /** Finds the active jobs by the uploads that they need. */
  const findUsers = (): Map<string, string[]> => {
    const users = new Map<string, string[]>();
    for (const jobId of activeJobIds(records)) {
      const job = records.get("job", jobId);
      if (job === undefined) continue;
      for (const id of new Set(listUploads(job)))
        users.set(id, [...(users.get(id) ?? []), job.job_id]);
    }
    return users;
  };

  return {
    async list(project) {
      const { results, unanswered } = await askAll(listOn);
      const copies = new Map<string, Found[]>();
      for (const upload of results.flat())
        copies.set(upload.id, [...(copies.get(upload.id) ?? []), upload]);
      const users = findUsers();
      const items = [...copies]
        .map(([id, found]) => describeUpload(id, found, users.get(id) ?? []))
        .filter((item) => project === undefined || item.project === project)
        .sort((a, b) => b.size_bytes - a.size_bytes || (a.sha256 < b.sha256 ? -1 : 1));
      return { items, unanswered };
    },
    async delete(id, label) {
      const [jobId] = findUsers().get(id) ?? [];
      if (jobId !== undefined) {
        const what = `job ${jobId} builds with the upload ${label}: wait for its end, or cancel it`;
        throw new AppError("upload_in_use", what, { meta: { job_id: jobId } });
      }
      const { results, unanswered } = await askAll((nodeId) =>
        client.call(nodeId, "remove", { id }),
      );
      if (results.some(({ removed }) => removed)) return { unanswered };
      const silent = unanswered.map(({ node_id }) => node_id).join(", ");
      const more = silent === "" ? "" : `; it may be on ${silent}, which did not respond`;
      throw new AppError("upload_not_found", `no node has the upload ${label}${more}`);
    },
  };
}

function describeUpload(id: string, copies: readonly Found[], used_by: string[]): UploadInfo {
  const origin = copies.find((copy) => copy.origin !== undefined)?.origin;
  const usedMs = Math.max(...copies.map((copy) => copy.usedMs));
  return {
    sha256: origin?.name ?? id,
    ...projectField(origin ?? {}),
    size_bytes: Math.max(...copies.map(({ bytes }) => bytes)),
    nodes: copies.map(({ nodeId }) => nodeId).sort(),
    expires_at: new Date(usedMs + UPLOAD_KEPT_MS).toISOString(),
    used_by,
  };
}
