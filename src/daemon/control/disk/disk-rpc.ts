/** Messages between nodes about their disks. */
import { z } from "zod";
import { storageSchema, wasteSchema, type NodeStorage, type Waste } from "../../../domain/index.ts";
import { decodeJson, encodeJson, type Members, type Transport } from "../../../gossip/index.ts";
import { askMember } from "../rpc/member-request.ts";

const ASK_TIMEOUT_MS = 3_000;
/** Removing gigabytes takes time. */
const SWEEP_TIMEOUT_MS = 60_000;

const id = z.string().min(1).max(256);
export const questionSchema = z.discriminatedUnion("what", [
  z.looseObject({ v: z.literal(1), what: z.literal("measure") }),
  z.looseObject({ v: z.literal(1), what: z.literal("holds"), artifact_id: id, digest: id }),
  z.looseObject({ v: z.literal(1), what: z.literal("packages"), digest: id }),
  z.looseObject({
    v: z.literal(1),
    what: z.literal("waste"),
    sweep: z.boolean(),
    /** Name of the file to remove. Nodes of earlier versions ignore it. */
    remove: z.string().max(1_024).optional(),
  }),
]);
type Question = z.infer<typeof questionSchema>;

const measuredSchema = z.looseObject({ storage: storageSchema });
const holdsSchema = z.looseObject({ holds: z.boolean() });
const packagesSchema = z.looseObject({ packages: z.base64().optional() });

/** This node's answers. */
export interface DiskAnswers {
  measure(): Promise<NodeStorage>;
  /** Reports whether this node has the whole artifact and knows of no damage. */
  holds(artifactId: string, digest: string): boolean;
  /** The encoded list of an artifact's packages, if this node has one. */
  packages(digest: string): Promise<Uint8Array | undefined>;
  /**
   * Lists unneeded files. `sweep` removes the orphans that are due; `remove` removes one by name,
   * even if there is a reason to keep it.
   */
  waste(sweep: boolean, remove?: string): Promise<Waste>;
}

/** Asks any member, including this node. */
export interface DiskAsks {
  /** @throws AppError peer_unreachable, wire_invalid */
  measure(nodeId: string): Promise<NodeStorage>;
  /** @throws AppError peer_unreachable, wire_invalid */
  holds(nodeId: string, artifactId: string, digest: string): Promise<boolean>;
  /** @throws AppError peer_unreachable, wire_invalid; also if the node has an earlier release */
  packages(nodeId: string, digest: string): Promise<Uint8Array | undefined>;
  /** @throws AppError peer_unreachable, wire_invalid */
  waste(nodeId: string, sweep: boolean, remove?: string): Promise<Waste>;
}

export function createDiskAsks(deps: {
  readonly transport: Transport;
  readonly members: Members;
  readonly own: DiskAnswers;
}): DiskAsks {
  const { transport, members, own } = deps;
  const answer = async (question: Question): Promise<object> => {
    switch (question.what) {
      case "measure":
        return { storage: await own.measure() };
      case "holds":
        return { holds: own.holds(question.artifact_id, question.digest) };
      case "packages": {
        const packages = await own.packages(question.digest);
        return packages === undefined ? {} : { packages: Buffer.from(packages).toString("base64") };
      }
      case "waste":
        return own.waste(question.sweep, question.remove);
    }
  };
  transport.handle("storage", async (_from, body) =>
    encodeJson({
      v: 1,
      ...(await answer(decodeJson(questionSchema, body, "a question about storage"))),
    }),
  );

  const ask = <T>(nodeId: string, question: Question, answerSchema: z.ZodType<T>): Promise<T> => {
    const isLong = question.what === "waste" && (question.sweep || question.remove !== undefined);
    return askMember(deps, nodeId, {
      protocol: "storage",
      question,
      answer: answerSchema,
      timeoutMs: isLong ? SWEEP_TIMEOUT_MS : ASK_TIMEOUT_MS,
    });
  };
  return {
    async measure(nodeId) {
      if (nodeId === members.self) return own.measure();
      return (await ask(nodeId, { v: 1, what: "measure" }, measuredSchema)).storage;
    },
    async holds(nodeId, artifactId, digest) {
      const question: Question = { v: 1, what: "holds", artifact_id: artifactId, digest };
      return (await ask(nodeId, question, holdsSchema)).holds;
    },
    async packages(nodeId, digest) {
      const { packages } = await ask(nodeId, { v: 1, what: "packages", digest }, packagesSchema);
      return packages === undefined ? undefined : Buffer.from(packages, "base64");
    },
    waste(nodeId, sweep, remove) {
      if (nodeId === members.self) return own.waste(sweep, remove);
      const named = remove === undefined ? {} : { remove };
      return ask(nodeId, { v: 1, what: "waste", sweep, ...named }, wasteSchema);
    },
  };
}
