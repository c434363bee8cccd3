/** Errors of envd's protocol: Connect's codes, and the HTTP status of each. */
import { constants } from "node:os";
import { errorText, isAppError } from "../../../domain/index.ts";

const STATUS = {
  invalid_argument: 400,
  unauthenticated: 401,
  permission_denied: 403,
  not_found: 404,
  already_exists: 409,
  failed_precondition: 400,
  resource_exhausted: 429,
  unimplemented: 501,
  unavailable: 503,
  deadline_exceeded: 504,
  internal: 500,
} as const;
export type RpcCode = keyof typeof STATUS;

export const toHttpStatus = (code: RpcCode): number => STATUS[code];

export class RpcError extends Error {
  readonly code: RpcCode;

  constructor(code: RpcCode, message: string) {
    super(message);
    this.code = code;
  }
}

const CODES: Readonly<Record<string, RpcCode>> = {
  invalid_request: "invalid_argument",
  command_not_found: "invalid_argument",
  command_not_executable: "invalid_argument",
  file_not_found: "not_found",
  not_found: "not_found",
  unauthorized: "unauthenticated",
  too_many_requests: "resource_exhausted",
  payload_too_large: "resource_exhausted",
  driver_unsupported: "unimplemented",
  sandbox_not_found: "unavailable",
  sandbox_unavailable: "unavailable",
  wrong_status: "unavailable",
};

const { errno } = constants;
const CODE_OF_ERRNO: Readonly<Record<number, RpcCode>> = {
  [errno.EEXIST]: "already_exists",
  [errno.ENOTDIR]: "invalid_argument",
  [errno.EISDIR]: "invalid_argument",
  [errno.EINVAL]: "invalid_argument",
  [errno.ENAMETOOLONG]: "invalid_argument",
  [errno.ELOOP]: "invalid_argument",
  [errno.ENOSPC]: "resource_exhausted",
  [errno.EROFS]: "permission_denied",
  [errno.EPERM]: "permission_denied",
  [errno.EACCES]: "permission_denied",
};

/** The guest's error number, if the error has one. */
export const guestErrno = (error: unknown): number =>
  isAppError(error) && typeof error.meta["errno"] === "number" ? error.meta["errno"] : 0;

export const isFullDisk = (error: unknown): boolean =>
  guestErrno(error) === errno.ENOSPC || guestErrno(error) === errno.EDQUOT;

export function toRpcError(error: unknown): RpcError {
  if (error instanceof RpcError) return error;
  if (!isAppError(error)) return new RpcError("internal", "internal error");
  const ofFile = error.code === "file_failed" ? CODE_OF_ERRNO[guestErrno(error)] : undefined;
  return new RpcError(ofFile ?? CODES[error.code] ?? "internal", errorText(error));
}
