/** Chooses the `ret_code` of an error. Clients decide by it, and some routes differ in it. */
import type { AppError, ErrorCode } from "../../../domain/index.ts";

export const SUCCESS = 200;
const UNKNOWN = -1;
const PARAMS = 130_400;
const AUTH = 130_401;
const NOT_FOUND = 130_404;
const CONFLICT = 130_409;
const TOO_MANY = 130_429;
const INTERNAL = 130_593;
const STORE = 130_594;
const HOST_UNREACHABLE = 130_596;
const NO_RESOURCES = 130_597;

const BY_ERROR_CODE: Partial<Record<ErrorCode, number>> = {
  unauthorized: AUTH,
  forbidden: AUTH,
  project_suspended: AUTH,
  host_not_allowed: AUTH,
  artifact_token_invalid: AUTH,
  too_many_requests: TOO_MANY,
  quota_exceeded: TOO_MANY,
  peer_unreachable: HOST_UNREACHABLE,
  no_capacity: NO_RESOURCES,
  disk_space_low: NO_RESOURCES,
  catalog_locked: STORE,
  catalog_unavailable: STORE,
  catalog_degraded: STORE,
  catalog_corrupt: STORE,
  no_quorum: STORE,
  voter_restored: STORE,
};

const BY_STATUS: Readonly<Record<number, number>> = {
  404: NOT_FOUND,
  409: CONFLICT,
  410: NOT_FOUND,
};

/** Maps the general code of an error to the code that a route gives instead. */
export type RetCodeOverrides = Readonly<Record<number, number>>;

export const AS_BAD_PARAMS: RetCodeOverrides = { [CONFLICT]: PARAMS, [NOT_FOUND]: PARAMS };
export const CONFLICT_AS_BAD_PARAMS: RetCodeOverrides = { [CONFLICT]: PARAMS };
export const AS_UNKNOWN: RetCodeOverrides = { [INTERNAL]: UNKNOWN, [STORE]: UNKNOWN };

export function toRetCode({ code, row }: AppError, overrides: RetCodeOverrides = {}): number {
  const general =
    BY_ERROR_CODE[code] ?? BY_STATUS[row.status] ?? (row.status < 500 ? PARAMS : INTERNAL);
  return overrides[general] ?? general;
}
