/** The domain's error class, with a type that needs none of the domain's declarations. */
import { AppError as DomainError } from "../../domain/core.ts";
import type { ErrorCode } from "../api/schema.ts";

/** A refusal or failure of the daemon, or of the connection to the daemon. */
export interface AppError extends Error {
  readonly code: ErrorCode;
  readonly meta: {
    /** The invalid fields of the request, by their JSON pointers. */
    readonly errors?: readonly { readonly pointer: string; readonly detail: string }[];
    readonly [field: string]: unknown;
  };
}

export const AppError: new (code: ErrorCode, message?: string) => AppError = DomainError;
