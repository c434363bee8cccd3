/** Gathers the longest chain of states for a conversion that the cluster has or is about to have. */
import {
  backoffMs,
  type LayerState,
  type PackSession,
  type Waiter,
} from "../../../../domain/index.ts";
import type { NodeDeps } from "../../deps/node-deps.ts";
import type { LayerExchange } from "./layer-exchange.ts";
import type { RunningConversion, RunningConversions } from "./running-conversions.ts";

/** Pauses between two questions while another conversion reads a common layer. */
const WAITING = { firstMs: 25, maxMs: 400 } as const;
/** Pauses without a question to the other members, while the layer is coming on this node. */
const MAX_LOCAL_PAUSES = 10;

export interface GatherDeps extends NodeDeps<"nodeId" | "clock"> {
  readonly exchange: LayerExchange;
  readonly running: RunningConversions;
}

interface Gathering {
  readonly conversion: RunningConversion;
  readonly session: PackSession;
  readonly signal: AbortSignal;
  readonly waiter?: Waiter | undefined;
  readonly onLog: (message: string) => void;
}

/** Afterwards the conversion counts as reading. @throws the signal's reason; errors of the disk */
export async function gatherStates(
  { exchange, running, clock, nodeId: self }: GatherDeps,
  { conversion, session, signal, waiter, onLog }: Gathering,
): Promise<LayerState[]> {
  const { keys, artifactId } = conversion;
  const states: LayerState[] = [];
  /** Each node gets one attempt for each layer. */
  const tried = new Set<string>();
  for (let waits = 0, isPaused = false; ;) {
    states.push(...(await exchange.readOwn(keys.slice(states.length), session)));
    conversion.done = states.length;
    conversion.noteProgress();
    const rest = keys.slice(states.length);
    const [next] = rest;
    if (next === undefined) {
      await waiter?.resume();
      break;
    }
    const knownAskers = conversion.askedBy.size;
    const found = await exchange.find(rest, artifactId, signal);
    const source = found.find(({ nodeId, count }) => count > 0 && !tried.has(`${nodeId} ${next}`));
    if (source !== undefined) {
      tried.add(`${source.nodeId} ${next}`);
      if (source.nodeId === self) continue;
      onLog(`fetching ${source.count} converted layers from ${source.nodeId}`);
      await exchange.fetch(source.nodeId, rest, { signal, onProgress: conversion.noteProgress });
      continue;
    }
    // This node is checked again, in the same turn in which the conversion begins to read.
    const builder = running.isComing(next, artifactId)
      ? self
      : found.find(({ isComing }) => isComing)?.nodeId;
    // A conversion that has begun after its node's response does not wait for this conversion.
    if (builder === undefined && conversion.askedBy.size > knownAskers) continue;
    if (builder === undefined && !isPaused) break;
    isPaused = builder !== undefined;
    if (builder === undefined) {
      // Another conversion may begin to read the layer while this one queues for its slot.
      await waiter?.resume();
      continue;
    }
    const message = `waiting for layer ${states.length + 1}, which is being converted on ${builder}`;
    waiter?.pause({ reason: "conversion", message });
    for (let pauses = 0; pauses < MAX_LOCAL_PAUSES; pauses++) {
      await clock.sleep(backoffMs(WAITING, ++waits), { signal });
      if (!running.isComing(next, artifactId)) break;
    }
  }
  conversion.isReading = true;
  return states;
}
