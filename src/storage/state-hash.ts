/**
 * A hash of a set that does not depend on the order of its members: the SHA-256 of each member is
 * split into eight 32-bit numbers, which are summed element-wise. Adding and removing a member are
 * both cheap, so the hash of the whole catalog is kept up to date with each change.
 */
import { hash } from "node:crypto";
import type { Entry } from "../domain/index.ts";

const LANES = 8;

type Hashed = Pick<Entry, "owner" | "kind" | "id" | "version">;

export interface StateHash {
  add(entry: Hashed): void;
  remove(entry: Hashed): void;
  /** 64 hex digits; all zeros for the empty set. */
  hex(): string;
}

export function createStateHash(): StateHash {
  const lanes = new Uint32Array(LANES);
  /** Cached, because listeners read the hash once for each entry of a batch. */
  let hex: string | undefined;
  const mix = ({ owner, kind, id, version }: Hashed, sign: 1 | -1): void => {
    hex = undefined;
    // Allocating a buffer for the digest would take longer than computing it.
    const digest = hash("sha256", JSON.stringify([owner, kind, id, version]), "binary");
    for (let i = 0; i < LANES; i++) {
      let word = 0;
      for (let at = i * 4; at < i * 4 + 4; at++) word = (word << 8) | digest.charCodeAt(at);
      lanes[i] = (lanes[i] ?? 0) + sign * word;
    }
  };
  return {
    add: (entry) => mix(entry, 1),
    remove: (entry) => mix(entry, -1),
    hex: () => (hex ??= [...lanes].map((lane) => lane.toString(16).padStart(8, "0")).join("")),
  };
}
