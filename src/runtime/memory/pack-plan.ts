/** Decides which packs of earlier layers a new layer links. It copies the pages of the others. */
import { MAX_PACKS, type MemoryPack } from "./saved-memory.ts";

/** Copying fewer pages costs less than one more file in each later layer. */
const MIN_KEPT_PAGES = 64;

export interface PackUse {
  readonly pack: MemoryPack;
  /** How many of its pages the new layer has. */
  readonly usedPages: number;
}

/**
 * A mostly unused pack would keep the space of deleted snapshots. A template's pack takes its space
 * in any case.
 */
const isWorthKeeping = ({ pack, usedPages }: PackUse): boolean =>
  usedPages >= Math.max(MIN_KEPT_PAGES, pack.isOfTemplate === true ? 0 : pack.pages / 2);

/** Leaves room for a pack of changed pages, and for a pack of the copied pages. */
export function chooseKeptPacks<Use extends PackUse>(uses: readonly Use[]): Use[] {
  const kept = uses.filter(isWorthKeeping).sort((a, b) => b.usedPages - a.usedPages);
  const copiesPages = uses.some((use) => use.usedPages > 0 && !isWorthKeeping(use));
  if (kept.length + Number(copiesPages) < MAX_PACKS) return kept;
  let copied = kept.splice(MAX_PACKS - 2).reduce((sum, { usedPages }) => sum + usedPages, 0);
  // Packs of similar size are joined, so that each page is copied only a few times in many saves.
  while ((kept.at(-1)?.usedPages ?? Infinity) <= copied) copied += kept.pop()?.usedPages ?? 0;
  return kept;
}
