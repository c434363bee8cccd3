/** The error for an id or name that a request holds before the request is known to succeed. */
import { AppError, isAppError, type ErrorCode } from "../base/errors.ts";

/** `reason` of that error. */
export const CREATION_IN_PROGRESS = "creation_in_progress";

/** These codes are retryable. */
const CODES = {
  sandbox: "sandbox_unavailable",
  volume: "volume_busy",
  "access token": "peer_unreachable",
  project: "peer_unreachable",
} as const satisfies Record<string, ErrorCode>;

export type NameKind = keyof typeof CODES;

interface Holder {
  readonly nodeId?: string;
  /** The holder's node does not respond, so its request may have ended either way. */
  readonly isSilent?: boolean;
}

export function creationInProgressError(
  kind: NameKind,
  key: string,
  { nodeId, isSilent = false }: Holder = {},
): AppError {
  const place = nodeId === undefined ? "this node" : `node ${nodeId}`;
  const silence = isSilent ? ", which does not respond" : "";
  const text = `the creation of ${kind} ${key} is in progress on ${place}${silence}`;
  const hint = isSilent
    ? `try again; if ${place} stays down, remove that node`
    : "try again; the name is free if that creation fails";
  const meta = { reason: CREATION_IN_PROGRESS, hint, ...(nodeId && { node_id: nodeId }) };
  return new AppError(CODES[kind], text, { meta });
}

export const isCreationInProgress = (error: unknown): error is AppError =>
  isAppError(error) && error.meta["reason"] === CREATION_IN_PROGRESS;
