/**
 * Notes the heads of other nodes' audit trails. A trail that later ends before a noted head, or has
 * another row there, was truncated or rewritten.
 */
import { errorText, type AuditHead, type Entry } from "../../../domain/index.ts";
import type { Audit } from "../../../storage/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

/**
 * Above this number every other note of the older half is dropped, so that notes of every age
 * remain.
 */
const NOTES = 256;
const ROW = "audit-noted/";
/** A node that was removed for its absence may return with its trail. */
const KEPT_AFTER_REMOVAL_MS = 7 * 24 * 3_600_000;

interface Notes {
  /** A node that was removed and joins again begins anew. */
  readonly peer: string;
  readonly heads: readonly AuditHead[];
}

export interface WitnessDeps extends NodeDeps<"clock" | "log" | "catalog" | "members"> {
  readonly audit: Pick<Audit, "append">;
}

export interface Witness {
  noted(nodeId: string): Promise<readonly AuditHead[]>;
  stop(): void;
}

export const thinned = (heads: readonly AuditHead[]): readonly AuditHead[] =>
  heads.length <= NOTES ? heads : heads.filter((_, at) => at >= NOTES / 2 || at % 2 === 0);

export function createWitness({ audit, catalog, clock, members, log }: WitnessDeps): Witness {
  const table = catalog.table("setting");
  const rowKey = (nodeId: string): string => ROW + nodeId;
  let writing: Promise<unknown> = Promise.resolve();
  /** Nodes whose cut was reported since the start. */
  const reported = new Set<string>();

  const readNotes = async (nodeId: string): Promise<Notes> => {
    const peer = members.findPeer(nodeId) ?? "";
    const known = (await table.get(rowKey(nodeId))) as Notes | undefined;
    return known?.peer === peer ? known : { peer, heads: [] };
  };

  const dropFormerMembers = async (): Promise<void> => {
    for await (const [key, notes] of table.range({ prefix: ROW })) {
      if (members.has(key.slice(ROW.length))) continue;
      const at = members.config()?.removed[(notes as Notes).peer]?.at;
      if (at === undefined || clock.now() - Date.parse(at) > KEPT_AFTER_REMOVAL_MS)
        await table.delete(key);
    }
  };

  const note = async (nodeId: string, head: AuditHead): Promise<void> => {
    const { peer, heads } = await readNotes(nodeId);
    const last = heads.at(-1);
    if (last?.sequence === head.sequence && last.hash === head.hash) return;
    if (last !== undefined && head.sequence <= last.sequence) {
      if (reported.has(nodeId)) return;
      reported.add(nodeId);
      const said = { node_id: nodeId, was: last.sequence, is: head.sequence };
      log.error("the audit trail of another node has lost its end", said);
      const row = { actor: "daemon", request_id: "", action: "audit.cut", subject: nodeId };
      await audit.append({ ...row, result: "catalog_corrupt", details: said });
      // The old notes stay: they show where the trail was cut.
      return;
    }
    reported.delete(nodeId);
    await table.put(rowKey(nodeId), { peer, heads: thinned([...heads, head]) });
    // Only a new member adds a row.
    if (last === undefined) await dropFormerMembers();
  };

  const heard = ({ kind, owner, value }: Entry): void => {
    if (kind !== "node" || owner === members.self) return;
    const head = (value as Entry<"node">["value"])?.audit_head;
    if (head === undefined) return;
    writing = writing
      .then(() => note(owner, head))
      .catch((error: unknown) => {
        log.debug("the end of an audit trail was not noted", { owner, reason: errorText(error) });
      });
  };
  const off = catalog.subscribe(heard);
  return {
    async noted(nodeId) {
      await writing;
      return (await readNotes(nodeId)).heads;
    },
    stop: off,
  };
}
