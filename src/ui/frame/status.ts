/**
 * Defines word, shape and colour of every state, so that colour is never the only sign. The word is
 * the state's name in the API and CLI, in sentence case.
 */
import { nodeState, waitsForKvm, type WithAccelerator } from "../../domain/index.ts";

export type Tone = "ok" | "busy" | "warn" | "bad" | "idle";
export type Shape =
  "ready" | "building" | "waiting" | "stale" | "failed" | "unknown" | "deleting" | "missing";

export interface Status {
  readonly word: string;
  readonly shape: Shape;
  readonly tone: Tone;
}

const TONES: Readonly<Record<Shape, Tone>> = {
  ready: "ok",
  building: "busy",
  waiting: "idle",
  stale: "warn",
  failed: "bad",
  unknown: "idle",
  deleting: "warn",
  missing: "idle",
};

const SHAPES: Readonly<Record<string, Shape>> = {
  READY: "ready",
  OK: "ready",
  GOOD: "ready",
  ALIVE: "ready",
  IN_SYNC: "ready",
  WARMING: "building",
  SUSPECT: "stale",
  BEHIND: "stale",
  DEAD: "failed",
  UNREACHABLE: "failed",
  NO_QUORUM: "failed",
  HEALTHY: "ready",
  ACTIVE: "ready",
  DISTRIBUTED: "building",
  PENDING: "waiting",
  PAUSED: "waiting",
  ASLEEP: "waiting",
  CREATING: "building",
  RUNNING: "building",
  STARTING: "building",
  BUILDING: "building",
  DISTRIBUTING: "building",
  SNAPSHOTTING: "building",
  PARTIALLY_READY: "stale",
  STALE: "stale",
  PARTIALLY_STALE: "stale",
  WARN: "stale",
  DRAINED: "stale",
  CLEANUP_PENDING: "deleting",
  FAILED: "failed",
  UNHEALTHY: "failed",
  REJECT: "failed",
  DELETE_ONLY: "failed",
  DELETING: "deleting",
  CLEANING: "deleting",
  MISSING: "missing",
  ORPHANED: "missing",
  STOPPED: "missing",
  REVOKED: "missing",
  EXPIRED: "missing",
  USED: "missing",
  DELETED: "missing",
};

/** Converts `PARTIALLY_READY` to `Partially ready`. */
export function sentenceCase(constant: string): string {
  const text = constant.toLowerCase().replaceAll("_", " ");
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Returns word, shape and colour for the state of a template, replica, job, node or storage. */
export function status(state: string): Status {
  const shape = SHAPES[state.toUpperCase()] ?? "unknown";
  const word = state.toUpperCase() === "OK" ? "OK" : sentenceCase(state || "unknown");
  return { word, shape, tone: TONES[shape] };
}

/** For a sandbox, RUNNING is a good final state, unlike for a job. */
export function sandboxStatus(state: string): Status {
  return state === "RUNNING" ? { word: "Running", shape: "ready", tone: "ok" } : status(state);
}

/** Returns a node's worst state. */
export function nodeStatus(node: { healthy: boolean; drained: boolean } & WithAccelerator): Status {
  const isWaiting = node.healthy && waitsForKvm(node);
  return isWaiting ? { ...status("FAILED"), word: "Waiting for KVM" } : status(nodeState(node));
}

/** In the order of the legend and the help page. */
export const LEGEND: readonly { shape: Shape; tone: Tone; text: string }[] = [
  { shape: "ready", tone: "ok", text: "ready, healthy, OK: nothing to do" },
  { shape: "building", tone: "busy", text: "running, building, warming: in progress" },
  { shape: "waiting", tone: "idle", text: "pending, paused, asleep: waiting" },
  { shape: "stale", tone: "warn", text: "partially ready, stale, drained: usable, but check it" },
  {
    shape: "failed",
    tone: "bad",
    text: "failed, unhealthy, dead, no quorum: needs your attention",
  },
  { shape: "deleting", tone: "warn", text: "deleting, cleaning: being removed" },
  { shape: "missing", tone: "idle", text: "missing, stopped: does not exist" },
  { shape: "unknown", tone: "idle", text: "unknown: not determined" },
];
