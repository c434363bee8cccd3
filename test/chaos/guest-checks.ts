/** What was promised about real guests, and the rules that follow from it. */
import type { Sight } from "./sight.ts";

/** A guest stores each word as a file of that name, in memory, on its disk and on its volume. */
export interface Guest {
  readonly id: string;
  readonly template: string;
  readonly folders: readonly string[];
  readonly isDurable: boolean;
  /** The last word that the guest has confirmed. */
  word: string;
  /** The word of the last acknowledged durable pause. */
  saved?: string;
  /** A disk has failed under it, so it may have ended, or have returned to its checkpoint. */
  isHurt: boolean;
}

export const MEMORY = "/memory";

/** A failed disk is no excuse for a sandbox with an acknowledged checkpoint. */
export const mustExist = ({ isHurt, saved }: Guest): boolean => !isHurt || saved !== undefined;

/** Lists the files that the guest must have. */
export function listPromised({ isHurt, saved, word, folders }: Guest): string[] {
  if (!isHurt) return folders.map((folder) => `${folder}/${word}`);
  return saved === undefined ? [] : [`${MEMORY}/${saved}`];
}

export interface GuestPromises {
  readonly guests: Iterable<Guest>;
  /** Sandboxes whose deletion was acknowledged. */
  readonly deleted: ReadonlySet<string>;
}

export function* checkGuests(sights: readonly Sight[], { guests, deleted }: GuestPromises) {
  const all = sights.flatMap(({ node, sandboxes }) => sandboxes.map((one) => ({ node, ...one })));
  for (const { node, sandbox_id: id, note } of all) {
    if (deleted.has(id)) yield `lost: ${node}: the deleted ${id} is back`;
    if (note !== undefined) yield `stuck: ${node}: ${id} has the note "${note}"`;
    const first = all.find((one) => one.sandbox_id === id)?.node;
    if (first !== node) yield `two owners: ${id} is on ${first} and ${node}`;
  }
  for (const guest of guests) {
    const { status = "absent" } = all.find((one) => one.sandbox_id === guest.id) ?? {};
    const allowed = ["RUNNING", "PAUSED", ...(guest.isHurt ? ["STOPPED"] : [])];
    if (mustExist(guest) && !allowed.includes(status)) yield `lost: ${guest.id} is ${status}`;
  }
  for (const { node, files, sandboxes, templates, artifacts } of sights) {
    const names = [".bases", ...sandboxes.map(({ sandbox_id }) => sandbox_id)];
    const known = names.map((name) => `sandboxes/${name}`);
    for (const path of files) {
      if (path.startsWith("sandboxes/") && !known.includes(path)) yield `leaked: ${node}: ${path}`;
    }
    for (const { artifact_id: id } of artifacts) {
      const isUsed = templates.some(({ artifact_id }) => artifact_id === id);
      if (!isUsed) yield `leaked: ${node}: artifact ${id}`;
    }
  }
}
