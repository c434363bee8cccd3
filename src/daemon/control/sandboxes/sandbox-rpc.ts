/**
 * Questions to other nodes about their sandboxes. Nobody has to spread news of a sandbox: its id
 * tells the node that started it, and all others are asked directly.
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
import { decodeJson, encodeJson, type Members, type Transport } from "../../../gossip/index.ts";
import { askMember } from "../rpc/member-request.ts";
import type { Nodes } from "../records/nodes.ts";
import type { Sandboxes } from "./sandboxes.ts";
import type { SignedFile } from "./signed-files.ts";

const ASK_TIMEOUT_MS = 3_000;
const word = z.string().max(1_024);

export const questionSchema = z.discriminatedUnion("what", [
  z.looseObject({ v: z.literal(1), what: z.literal("find"), sandbox: word }),
  z.looseObject({ v: z.literal(1), what: z.literal("room"), template_id: word }),
  z.looseObject({ v: z.literal(1), what: z.literal("volumes") }),
  z.looseObject({
    v: z.literal(1),
    what: z.literal("signed"),
    path: z.string().max(16_384),
    user: word,
    operation: z.enum(["read", "write"]),
    expires: word.optional(),
    signature: word,
  }),
  z.looseObject({
    v: z.literal(1),
    what: z.literal("list"),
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
]);
type Question = z.infer<typeof questionSchema>;

const foundSchema = z.looseObject({
  found: z.object({ sandbox_id: z.string(), is_ended: z.boolean() }).optional(),
});
const signerSchema = z.looseObject({ sandbox_id: z.string().optional() });
const roomSchema = z.looseObject({ free_bytes: z.number().nonnegative() });
const pageSchema = z.looseObject({
  items: z.array(sandboxSchema),
  next_token: z.string().optional(),
});

type Unanswered = NonNullable<SandboxPage["unanswered"]>;

const volumesSchema = z.looseObject({ volumes: z.array(volumeSchema) });

export interface SandboxPlace {
  readonly sandboxId: string;
  readonly nodeId: string;
  /** It was deleted, and only its record and log are left. */
  readonly isEnded: boolean;
}

export interface SandboxAsks {
  /**
   * Finds a sandbox of another node by its id or name. One that was deleted within the last day is
   * found only if there is no other.
   */
  find(
    idOrName: string,
  ): Promise<{ readonly place?: SandboxPlace; readonly unanswered: Unanswered }>;
  /** Lists the sandboxes of all nodes. @throws AppError invalid_request */
  list(filter: SandboxFilter): Promise<SandboxPage>;
  /** Finds the sandbox of another node with whose token the request was signed. */
  signerOf(signed: SignedFile): Promise<SandboxPlace | undefined>;
  /** Lists the volumes of another node. @throws AppError peer_unreachable, wire_invalid */
  volumes(nodeId: string): Promise<readonly VolumeInfo[]>;
  /** Finds the other node with the most memory for a sandbox of the template, if one has enough. */
  room(templateId: string, bytes: number): Promise<string | undefined>;
}

export interface SandboxAskDeps {
  readonly transport: Transport;
  readonly members: Members;
  readonly nodes: Pick<Nodes, "get">;
  readonly sandboxes: Pick<Sandboxes, "list" | "ended" | "signerOf">;
  readonly ownVolumes: () => Promise<readonly VolumeInfo[]>;
  /** Bytes that sandboxes of the template can still get here: 0 without its snapshot. */
  readonly roomFor: (templateId: string) => Promise<number>;
}

const isOf =
  (idOrName: string) =>
  ({ sandbox_id, name }: SandboxInfo): boolean =>
    sandbox_id === idOrName || name === idOrName;

export function createSandboxAsks(deps: SandboxAskDeps): SandboxAsks {
  const { transport, members, nodes, sandboxes } = deps;

  const ownPage = (filter: SandboxFilter): SandboxPage => {
    const ended = filter.all === true ? sandboxes.ended() : [];
    return selectSandboxes([...sandboxes.list(), ...ended], filter);
  };
  const answer = async (question: Question): Promise<object> => {
    if (question.what === "room") {
      const free = await deps.roomFor(question.template_id);
      return { free_bytes: Math.min(free, Number.MAX_SAFE_INTEGER) };
    }
    if (question.what === "signed") return { sandbox_id: sandboxes.signerOf(question) };
    if (question.what === "volumes") return { volumes: await deps.ownVolumes() };
    if (question.what === "list") {
      return ownPage({ limit: LIMITS.pageMax, ...(question.filter as SandboxFilter) });
    }
    const live = sandboxes.list().find(isOf(question.sandbox));
    const found = live ?? sandboxes.ended().find(isOf(question.sandbox));
    if (found === undefined) return {};
    return { found: { sandbox_id: found.sandbox_id, is_ended: live === undefined } };
  };
  transport.handle("sandboxes", async (_from, body) => {
    const question = decodeJson(questionSchema, body, "a question about sandboxes");
    return encodeJson({ v: 1, ...(await answer(question)) });
  });

  const ask = async <T>(nodeId: string, question: Question, schema: z.ZodType<T>): Promise<T> => {
    // A node that seems to be down would only be waited for.
    if (nodes.get(nodeId)?.healthy === false) throw new Error("it seems to be down");
    const asked = { protocol: "sandboxes", question, answer: schema } as const;
    return askMember(deps, nodeId, { ...asked, timeoutMs: ASK_TIMEOUT_MS });
  };

  const findOn = async (nodeIds: readonly string[], idOrName: string) => {
    const question: Question = { v: 1, what: "find", sandbox: idOrName };
    const unanswered: { node_id: string; reason: string }[] = [];
    const places: SandboxPlace[] = [];
    await Promise.all(
      nodeIds.map(async (nodeId) => {
        try {
          const { found } = await ask(nodeId, question, foundSchema);
          if (found === undefined) return;
          places.push({ nodeId, sandboxId: found.sandbox_id, isEnded: found.is_ended });
        } catch (error) {
          unanswered.push({ node_id: nodeId, reason: errorText(error) });
        }
      }),
    );
    const place = places.find(({ isEnded }) => !isEnded) ?? places[0];
    return { ...(place === undefined ? {} : { place }), unanswered };
  };

  /** Reads all pages of a node, unless the caller wants only one. */
  const listOn = async (nodeId: string, filter: SandboxFilter): Promise<SandboxInfo[]> => {
    const items: SandboxInfo[] = [];
    let next = filter.next_token;
    do {
      const one = { ...filter, ...(next === undefined ? {} : { next_token: next }) };
      const question = { v: 1, what: "list", filter: one } as Question;
      const page = nodeId === members.self ? ownPage(one) : await ask(nodeId, question, pageSchema);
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
      if (first?.place !== undefined) return first;
      const rest = await findOn(
        others.filter((node) => !named.includes(node)),
        idOrName,
      );
      return { ...rest, unanswered: [...(first?.unanswered ?? []), ...rest.unanswered] };
    },
    async signerOf(signed) {
      const question: Question = { v: 1, what: "signed", ...signed };
      const found = await Promise.all(
        members.others().map(async (nodeId) => {
          // Nodes of earlier releases do not know the question, and have no such sandbox.
          const said = await ask(nodeId, question, signerSchema).catch(() => undefined);
          const sandboxId = said?.sandbox_id;
          return sandboxId === undefined ? [] : { sandboxId, nodeId, isEnded: false };
        }),
      );
      return found.flat()[0];
    },
    async volumes(nodeId) {
      return (await ask(nodeId, { v: 1, what: "volumes" }, volumesSchema)).volumes;
    },
    async room(templateId, bytes) {
      const question: Question = { v: 1, what: "room", template_id: templateId };
      const found = await Promise.all(
        members.others().map(async (nodeId) => {
          const said = await ask(nodeId, question, roomSchema).catch(() => undefined);
          return { nodeId, free: said?.free_bytes ?? 0 };
        }),
      );
      const [best] = found.sort((a, b) => b.free - a.free);
      return best !== undefined && best.free >= bytes ? best.nodeId : undefined;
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
