/** Who looks at a page, and what that visitor can see and do. */
import type { ApiRequest, ApiRoute, Caller, Clock, Services } from "../../domain/index.ts";

export interface CallOptions {
  /** Sent instead of the request's JSON body. */
  readonly content?: { readonly type: string; readonly bytes: ReadableStream<Uint8Array> };
  readonly headers?: Readonly<Record<string, string>>;
  readonly signal?: AbortSignal;
}

export interface Visitor {
  readonly caller: Caller;
  /** Limited to what the visitor may see. Only for reading: changes go through the API. */
  readonly services: Services;
  readonly now: number;
  /** For an action that waits. Pages use `now`. */
  readonly clock: Clock;
  /** The page is open already, and is rendered again for its stream. */
  readonly isUpdate: boolean;
  /** Reports whether the visitor has the role that the API's route needs. */
  may(route: ApiRoute): boolean;
  /** Sends a request to the API as the visitor. @throws AppError of the API */
  send(request: ApiRequest, options?: CallOptions): Promise<Response>;
  /** Like `send`, and returns the response's JSON; undefined if there is none. */
  call<Result = unknown>(request: ApiRequest, options?: CallOptions): Promise<Result>;
}
