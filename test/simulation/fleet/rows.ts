/**
 * Checks that nothing piles up on the disks. The fleet has a bounded number of hosts and objects at
 * any time, so rows are bounded if tombstones and the rows about former hosts and objects expire.
 */
import { DAY_MS, type Fleet } from "./fleet.ts";
import type { FleetNode } from "./node.ts";

/** A night for the mark of a tombstone, one for its age, and the same for a host that joins meanwhile. */
const TOMBSTONE_MS = 6 * DAY_MS;
/** Deletions wait a week for a host that may return, and then become tombstones. */
const LEFTOVER_MS = 8 * DAY_MS + TOMBSTONE_MS;
const SUBJECT = /host-?\d{3}|(?:sb|tpl)-[0-9a-f]{24}/g;

interface Row {
  readonly key: string;
  readonly isTombstone: boolean;
}

function* listRows({ disk }: FleetNode): Generator<Row> {
  for (const { entry } of disk.rows.entries.values()) {
    const key = `${entry.kind}/${entry.id} of ${entry.owner}`;
    const isTombstone = entry.value === undefined;
    yield { key: isTombstone ? `${key} in version ${entry.version}` : key, isTombstone };
  }
  for (const key of disk.rows.local.keys())
    yield { key: key.replaceAll("\0", "/"), isTombstone: false };
}

export class RowCheck {
  readonly #fleet: Fleet;
  readonly #deleted: ReadonlyMap<string, number>;
  /** When each tombstone was first seen on any host. */
  readonly #tombstones = new Map<string, number>();

  /** @param deleted the time of the deletion of each sandbox and template */
  constructor(fleet: Fleet, deleted: ReadonlyMap<string, number>) {
    this.#fleet = fleet;
    this.#deleted = deleted;
  }

  /** Call this once a day. */
  check(): void {
    const { world, working } = this.#fleet;
    const counts = new Map<string, number>();
    for (const { key, isTombstone } of listRows(working[0]!)) {
      const kind =
        (isTombstone ? "deleted " : "") + /^[a-z-]+(?:\/[@a-z.]+(?=[-/:]))?/.exec(key)![0];
      counts.set(kind, (counts.get(kind) ?? 0) + 1);
    }
    world.note(`rows of ${working[0]!.name}: ${[...counts].sort().join(" ")}`);
    const [stale] = working.flatMap((node) =>
      [...listRows(node)]
        .filter((row) => this.#isStale(row))
        .map(
          ({ key, isTombstone }) =>
            `${node.name} keeps the ${isTombstone ? "tombstone" : "row"} ${key}`,
        ),
    );
    if (stale !== undefined) throw new Error(stale);
  }

  #isStale({ key, isTombstone }: Row): boolean {
    const { world, config, lostAt } = this.#fleet;
    if (isTombstone) {
      const since = this.#tombstones.get(key) ?? world.now;
      this.#tombstones.set(key, since);
      return world.now - since > TOMBSTONE_MS;
    }
    const subjects = (key.match(SUBJECT) ?? []).map((one) => one.replace(/^host-?/, "host-"));
    return subjects.some(
      (one) =>
        !(one in config.members) &&
        world.now - (lostAt.get(one) ?? this.#deleted.get(one) ?? Infinity) > LEFTOVER_MS,
    );
  }
}
