/** Protocol ids, which identify the purpose of a stream. */
import type { Protocol, Topic } from "../ports/ports.ts";

/** Protocols with requests and responses. */
export const PROTOCOLS: readonly Protocol[] = [
  "join",
  "probe",
  "register",
  "feed",
  "relay",
  "swarm",
  "lane",
  "ask",
  "refs",
  "sandboxes",
  "scheduler",
  "start",
  "volume-cleanup",
  "folder-volumes",
  "network",
  "secret-keys",
  "secret-users",
  "environment",
  "contents",
  "compat",
  "storage",
  "uploads",
  "bundle",
  "volume-export",
  "sandbox-export",
  "audit",
  "idempotency",
  "names",
  "limits",
  "name-directory",
  "deposits",
  "webhooks",
  "history",
  "quotas",
  "project-suspension",
  "usage",
  "move",
  "copies",
  "base",
  "base-snapshots",
  "layers",
  "layer-states",
  "handover",
  "forward",
];
/** Frames contain a topic's index in this list, so new topics must be added at the end. */
export const TOPICS: readonly Topic[] = ["changes", "liveness"];
/** Protocol for messages to all members, without responses. */
export const MESSAGES = "messages";

/** Protocol of connections without frames. */
export const PIPES = "pipe";

export const protocolId = (protocol: Protocol | typeof MESSAGES | typeof PIPES): string =>
  `/templatecenter/${protocol}/1`;
