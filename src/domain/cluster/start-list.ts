/**
 * A start list has the indexes of the chunks that one project's latest starts have read of an
 * image, in the order in which they are prefetched.
 */
import { z } from "zod";
import { MAX_START_CHUNKS } from "../base/chunk-layout.ts";

/** The number of chunks of a 1 TiB artifact. */
export const MAX_CHUNK_INDEX = 2 ** 24;
/** This many other chunks may come before those of a start, because they delay it little. */
const TOLERATED_CHUNKS = 64;

export const startListSchema = z
  .array(z.int().nonnegative().max(MAX_CHUNK_INDEX))
  .min(1)
  .max(MAX_START_CHUNKS);
export type StartList = readonly number[];

export interface StartListKey {
  readonly digest: string;
  /** Blank for guests without a project. */
  readonly project: string;
}

/** Reaches the start lists that an image's holders keep. Its methods never reject. */
export interface StartListExchange {
  /** Undefined when no reachable holder has the list. */
  fetch(artifactId: string, key: StartListKey): Promise<StartList | undefined>;
  /** Gives the list to the reachable holders. @returns the lists that they then have */
  publish(artifactId: string, key: StartListKey, list: StartList): Promise<StartList[]>;
}

/** Puts the newer chunks first. A full list loses the chunks that were read longest ago. */
export const mergeStartLists = (newer: StartList, older: StartList = []): StartList =>
  [...new Set([...newer, ...older])].slice(0, MAX_START_CHUNKS);

/** Leaves a list as it is if it serves the start well, since equal starts differ in their order. */
export function addStart(start: StartList, list: StartList = []): StartList {
  const front = new Set(list.slice(0, start.length + TOLERATED_CHUNKS));
  return start.every((index) => front.has(index)) ? list : mergeStartLists(start, list);
}
