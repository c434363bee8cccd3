/**
 * Requests to other nodes about their sandboxes. Sandboxes are not gossiped: an id names the node
 * that started the sandbox, and the other nodes are queried directly.
 */
import { z } from "zod";
import {
  LIMITS,
  SANDBOX_STATUSES,
  errorText,
  nodesOfSandboxId,
  sandboxSchema,
  volumeSchema,
  selectSandboxes,
  type SandboxFilter,
  type SandboxInfo,
  type VolumeInfo,
  type SandboxPage,
} from "../../../domain/index.ts";
import type { Members, Transport } from "../../../gossip/index.ts";
import { defineProtocol, type RpcRequest } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import type { Nodes } from "../records/nodes.ts";
import type { Sandboxes } from "./sandboxes.ts";
import type { SignedFile } from "./signed-files.ts";

const word = z.string().max(1_024);

export const sandboxProtocol = defineProtocol({
  id: "sandboxes",
  subject: "a question about sandboxes",
  methods: {
    find: {
      request: z.object({ sandbox: word }),
      response: z.looseObject({
        found: z.object({ sandbox_id: z.string(), is_ended: z.boolean() }).optional(),
      }),
    },
    /** Only members of earlier releases send it. */
    room: {
      request: z.object({ template_id: word }),
      response: z.looseObject({ free_bytes: z.number().nonnegative() }),
    },
    volumes: { request: z.object({}), response: z.looseObject({ volumes: z.array(volumeSchema) }) },
    signed: {
      request: z.object({
        path: z.string().max(16_384),
        user: word,
        operation: z.enum(["read", "write"]),
        expires: word.optional(),
        signature: word,
      }),
      response: z.looseObject({ sandbox_id: z.string().optional() }),
    },
    list: {
      request: z.object({
        filter: z.looseObject({
          all: z.boolean().optional(),
          statuses: z.array(z.enum(SANDBOX_STATUSES)).optional(),
          labels: z.array(z.string().max(8_192)).max(1_000).optional(),
          template: word.optional(),
          name: word.optional(),
          started_after: word.optional(),
          oldest_first: z.boolean().optional(),
          limit: z.number().int().positive().optional(),
          next_token: word.optional(),
        }),
      }),
      response: z.looseObject({ items: z.array(sandboxSchema), next_token: z.string().optional() }),
    },
  },
});

type Unanswered = NonNullable<SandboxPage["unanswered"]>;

export interface SandboxLocation {
  readonly sandboxId: string;
  readonly nodeId: string;
  /** It was deleted, and only its record and log are left. */
  readonly isEnded: boolean;
}

export interface SandboxRpc {
  /**
   * Finds a sandbox of another node by its id or name. One that was deleted within the last day is
   * found only if there is no other.
   */
  find(
    idOrName: string,
  ): Promise<{ readonly location?: SandboxLocation; readonly unanswered: Unanswered }>;
  /** Lists the sandboxes of all nodes. @throws AppError invalid_request */
  list(filter: SandboxFilter): Promise<SandboxPage>;
  /** Finds the sandbox of another node with whose token the request was signed. */
  findSigner(signed: SignedFile): Promise<SandboxLocation | undefined>;
  /** Lists the volumes of another node. @throws AppError peer_unreachable, wire_invalid */
  volumes(nodeId: string): Promise<readonly VolumeInfo[]>;
}

export interface SandboxRpcDeps {
  readonly transport: Transport;
  readonly members: Members;
  readonly nodes: Pick<Nodes, "get">;
  readonly sandboxes: Pick<Sandboxes, "list" | "ended" | "findSigner">;
  readonly ownVolumes: () => Promise<readonly VolumeInfo[]>;
  /** Bytes that sandboxes of the template can still get here: 0 without its snapshot. */
  readonly freeMemoryFor: (templateId: string) => Promise<number>;
}

const matches =
  (idOrName: string) =>
  ({ sandbox_id, name }: SandboxInfo): boolean =>
    sandbox_id === idOrName || name === idOrName;

export function createSandboxRpc(deps: SandboxRpcDeps): SandboxRpc {
  const { transport, members, nodes, sandboxes } = deps;

  const ownPage = (filter: SandboxFilter): SandboxPage => {
    const ended = filter.all === true ? sandboxes.ended() : [];
    return selectSandboxes([...sandboxes.list(), ...ended], filter);
  };
  serveRpc(transport, sandboxProtocol, {
    find({ sandbox }) {
      const live = sandboxes.list().find(matches(sandbox));
      const found = live ?? sandboxes.ended().find(matches(sandbox));
      if (found === undefined) return {};
      return { found: { sandbox_id: found.sandbox_id, is_ended: live === undefined } };
    },
    room: async ({ template_id }) => ({
      free_bytes: Math.min(await deps.freeMemoryFor(template_id), Number.MAX_SAFE_INTEGER),
    }),
    volumes: async () => ({ volumes: await deps.ownVolumes() }),
    signed: (signed) => ({ sandbox_id: sandboxes.findSigner(signed) }),
    list: ({ filter }) => ownPage({ limit: LIMITS.pageMax, ...(filter as SandboxFilter) }),
  });

  const client = createRpcClient(deps, sandboxProtocol);
  const call: typeof client.call = async (nodeId, name, request) => {
    // A node that seems to be down would only be waited for.
    if (nodes.get(nodeId)?.healthy === false) throw new Error("it seems to be down");
    return client.call(nodeId, name, request);
  };

  const findOn = async (nodeIds: readonly string[], idOrName: string) => {
    const unanswered: { node_id: string; reason: string }[] = [];
    const locations: SandboxLocation[] = [];
    await Promise.all(
      nodeIds.map(async (nodeId) => {
        try {
          const { found } = await call(nodeId, "find", { sandbox: idOrName });
          if (found === undefined) return;
          locations.push({ nodeId, sandboxId: found.sandbox_id, isEnded: found.is_ended });
        } catch (error) {
          unanswered.push({ node_id: nodeId, reason: errorText(error) });
        }
      }),
    );
    const location = locations.find(({ isEnded }) => !isEnded) ?? locations[0];
    return { ...(location === undefined ? {} : { location }), unanswered };
  };

  /** Reads all pages of a node, unless the caller wants only one. */
  const listOn = async (nodeId: string, filter: SandboxFilter): Promise<SandboxInfo[]> => {
    const items: SandboxInfo[] = [];
    let next = filter.next_token;
    do {
      const one = { ...filter, ...(next === undefined ? {} : { next_token: next }) };
      // The other node refuses unknown statuses.
      const request = { filter: one } as RpcRequest<typeof sandboxProtocol.methods.list>;
      const page = nodeId === members.self ? ownPage(one) : await call(nodeId, "list", request);
      items.push(...page.items);
      next = page.next_token;
    } while (next !== undefined && filter.limit === undefined);
    return items;
  };

  return {
    async find(idOrName) {
      const others = members.others();
      const named = nodesOfSandboxId(idOrName, others);
      const first = named.length === 0 ? undefined : await findOn(named, idOrName);
      if (first?.location !== undefined) return first;
      const rest = await findOn(
        others.filter((node) => !named.includes(node)),
        idOrName,
      );
      return { ...rest, unanswered: [...(first?.unanswered ?? []), ...rest.unanswered] };
    },
    async findSigner(signed) {
      const found = await Promise.all(
        members.others().map(async (nodeId) => {
          // Nodes of earlier releases do not know the method, and have no such sandbox.
          const response = await call(nodeId, "signed", signed).catch(() => undefined);
          const sandboxId = response?.sandbox_id;
          return sandboxId === undefined ? [] : { sandboxId, nodeId, isEnded: false };
        }),
      );
      return found.flat()[0];
    },
    async volumes(nodeId) {
      return (await call(nodeId, "volumes", {})).volumes;
    },
    async list({ cluster: _cluster, ...filter }) {
      const unanswered: { node_id: string; reason: string }[] = [];
      const found = await Promise.all(
        members.nodes().map((nodeId) =>
          listOn(nodeId, filter).catch((error: unknown) => {
            if (nodeId === members.self) throw error;
            unanswered.push({ node_id: nodeId, reason: errorText(error) });
            return [];
          }),
        ),
      );
      const page = selectSandboxes(found.flat(), filter);
      return unanswered.length === 0 ? page : { ...page, unanswered };
    },
  };
}
