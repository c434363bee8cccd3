/**
 * Checks that nothing piles up on the disks. The client does as much on one day as on another, and
 * keeps no object for long. So the number of rows is bounded if their age is.
 */
import { LIMITS } from "../../../src/domain/index.ts";
import { DAY_MS, type Fleet } from "./fleet.ts";
import type { FleetNode } from "./node.ts";

/** Its age, the wait for members that have died meanwhile, and the few rounds of a night. */
const TOMBSTONE_MS = LIMITS.tombstoneAgeMs + 4 * DAY_MS;
/** The life of an object, the wait for a host that may bring it back, and its tombstone. */
const ROW_MS = 4 * DAY_MS + LIMITS.deletionKeptMs + TOMBSTONE_MS;
/** The record of a deleted sandbox waits for no other host. */
const ENDED_MS = LIMITS.endedSandboxMs + DAY_MS;

/** Rows that may stay for ever. */
const LASTING = [
  // These exist once.
  /^(register\/)?(cluster\/(config|project)|leader\/@)/,
  /^(register|checkpoint)\/@/,
  /^setting\/[a-z.-]+$/,
  // Slots that are used again.
  /^refs\/inventory\/\d\d? /,
  // A month does not reach the limits of these histories: `audit_rows` and `releasedRefsKept`.
  /^(audit|runtime-ref)\//,
];

interface Row {
  readonly key: string;
  readonly owner?: string;
  /** Undefined for a tombstone. */
  readonly value: unknown;
}

function* listRows({ disk }: FleetNode): Generator<Row> {
  for (const { entry } of disk.rows.entries.values()) {
    const { kind, id, owner, version, value } = entry;
    yield {
      key: value === undefined ? `tombstone ${version} of ${kind}/${id}` : `${kind}/${id}`,
      owner,
      value,
    };
  }
  for (const [key, value] of disk.rows.local) yield { key: key.replaceAll("\0", "/"), value };
}

function findMaxAgeMs({ key, value }: Row): number {
  if (value === undefined) return TOMBSTONE_MS;
  return key.startsWith("setting/ended-sandbox/") ? ENDED_MS : ROW_MS;
}

/** Also finds the names in peer ids, which have no dash. */
const findHosts = (text: string): string[] =>
  [...text.matchAll(/host-?(\d{3})/g)].map(([, number]) => `host-${number!}`);

export class RowCheck {
  readonly #fleet: Fleet;
  /** Since when each row has been on any host. Hosts pass rows on to their successors. */
  #since = new Map<string, number>();

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
  }

  /** Call this once a day. */
  check(): void {
    const { world, working } = this.#fleet;
    const before = this.#since;
    this.#since = new Map();
    const old: string[] = [];
    for (const node of working) {
      for (const row of listRows(node)) {
        const name = row.owner === undefined ? row.key : `${row.key} (${row.owner})`;
        const isTombstone = row.value === undefined;
        if (!isTombstone && (LASTING.some((one) => one.test(name)) || this.#servesMember(row)))
          continue;
        const since = Math.max(before.get(name) ?? world.now, this.#findLastReturn(row));
        this.#since.set(name, since);
        if (world.now - since > findMaxAgeMs(row)) old.push(`${name} on ${node.name}`);
      }
    }
    if (old.length > 0)
      throw new Error(`${old.length} rows do not expire: ${old.slice(0, 5).join(", ")}`);
  }

  /** A former owner that returns, and is lost before it has dropped its copy, is awaited anew. */
  #findLastReturn({ key, value }: Row): number {
    if (!key.includes("cluster/owner-")) return 0;
    const [stale = ""] = /"stale":\[.*?\]/.exec(JSON.stringify(value ?? null)) ?? [];
    return Math.max(0, ...findHosts(stale).map((name) => this.#fleet.returnedAt.get(name) ?? 0));
  }

  /** A dead member's facts stay as they were, and so do the records of what that member has. */
  #servesMember({ key, owner = "", value }: Row): boolean {
    const fleet = this.#fleet;
    const isMember = (name: string) => name in fleet.config.members;
    const artifact = /artifact\/(.+)/.exec(key)?.[1];
    const { catalog } = fleet.working[0]!.running.state;
    const holdings = artifact === undefined ? [] : [...catalog.list("holding", { id: artifact })];
    const named = [owner, ...holdings.map((one) => one.owner), ...findHosts(JSON.stringify(value))];
    return (
      findHosts(key).some(isMember) ||
      named.some((name) => isMember(name) && !fleet.findWorking(name))
    );
  }
}
