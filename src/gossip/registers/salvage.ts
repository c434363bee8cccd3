/**
 * Collects what the survivors of a cluster hold when no quorum is left. A voter may have accepted a
 * change that is in no surviving catalog, and a lost proposer may have acknowledged it. Nobody can
 * tell any more, so every accepted value counts. Only a node that has left may merge the result.
 */
import {
  CLUSTER,
  CONFIG_ID,
  ENTRY_SCHEMAS,
  LIMITS,
  isRecordKind,
  supersedes,
  type Catalog,
  type Entry,
} from "../../domain/index.ts";
import { requestPeer } from "../ports/request.ts";
import type { Deps } from "../ports/ports.ts";
import { responseSchema, decodeMessage, encodeMessage, type WireAccepted } from "./messages.ts";
import type { StoredRow } from "./rows.ts";

type SalvageDeps = Pick<Deps, "catalog" | "members" | "transport">;

export interface Salvage {
  /** Members of which everything was read. */
  readonly nodes: string[];
  readonly entries: Entry[];
}

/** Gives the register's value as an entry, if it is valid and newer than the catalog's. */
function newerEntry(catalog: Catalog, key: string, accepted: WireAccepted | undefined): Entry[] {
  const [kind = "", id = ""] = key.split(/\/(.*)/);
  if (!isRecordKind(kind) || !accepted?.n || key === `cluster/${CONFIG_ID}`) return [];
  const entry = { owner: CLUSTER, kind, id, version: accepted.n };
  if (!supersedes(entry, catalog.get(CLUSTER, kind, id))) return [];
  if (accepted.x === undefined) return [entry];
  const { data: value } = ENTRY_SCHEMAS[kind].safeParse(accepted.x);
  return value === undefined ? [] : [{ ...entry, value }];
}

/** Lists what this node has accepted as a voter, and never heard of again. */
export async function salvageOwn(catalog: Catalog): Promise<Entry[]> {
  const entries: Entry[] = [];
  for await (const [key, row] of catalog.table("register").range()) {
    entries.push(...newerEntry(catalog, key, (row as Partial<StoredRow>).a));
  }
  return entries;
}

/** Reads a member's registers, which include its catalog's records, as a new voter would. */
async function readMember(deps: SalvageDeps, node: string, found: Salvage): Promise<void> {
  const { catalog, members, transport } = deps;
  const to = members.findPeer(node);
  let voters = members.voters();
  if (to === undefined || voters === undefined) return;
  const read = (response: Uint8Array) => decodeMessage(responseSchema, response);
  for (let after: string | undefined = ""; after !== undefined;) {
    const body = encodeMessage({ v: 1, voters, dump: { after } });
    const options = { timeoutMs: LIMITS.registerDumpTimeoutMs };
    const response = await requestPeer(
      transport,
      { to, protocol: "register", body, read },
      options,
    );
    if (response.served) {
      for (const { k, a } of response.rows ?? []) found.entries.push(...newerEntry(catalog, k, a));
      after = response.next;
    } else if (response.voters && response.voters.number > voters.number) voters = response.voters;
    else return;
  }
  found.nodes.push(node);
}

/** Lists what the connected members hold beyond this node's catalog. Skips those that fail. */
export async function salvageOthers(deps: SalvageDeps): Promise<Salvage> {
  const { members, transport } = deps;
  const found: Salvage = { nodes: [], entries: [] };
  const connected = new Set(transport.connections().map((peer) => members.findNode(peer)));
  const others = members.others().filter((node) => connected.has(node));
  await Promise.allSettled(others.map((node) => readMember(deps, node, found)));
  return found;
}
