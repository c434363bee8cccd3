/** A request to `/v1` as a value, which the page sends and the command line puts into words. */

/** Method and path as in openapi.json, such as `POST /v1/sandboxes/{id}/pause`. */
export type ApiRoute = `${"GET" | "POST" | "PUT" | "DELETE"} /v1/${string}`;

/** What `run --detach` adds to the start of a sandbox, with further requests. */
export interface DetachedRun {
  /** Empty for the command of the image or template. */
  readonly command: readonly string[];
  /** `template_id` names an image, whose ports are published. */
  readonly isImage: boolean;
}

export interface ApiRequest {
  readonly route: ApiRoute;
  /** Replace the braces of the route's path. */
  readonly params?: Readonly<Record<string, string>>;
  /** A list repeats its parameter. */
  readonly query?: Readonly<Record<string, string | readonly string[] | undefined>>;
  readonly body?: Readonly<Record<string, unknown>>;
  /** Only for `POST /v1/sandboxes`. */
  readonly run?: DetachedRun;
}

/** Returns the command that sends the request, or undefined if no command sends exactly that. */
export type ToCommandLine = (request: ApiRequest) => string | undefined;

export function splitRoute(route: ApiRoute): { method: string; path: string } {
  const [method = "", path = ""] = route.split(" ");
  return { method, path };
}

/** Returns the request's path with its query. */
export function toApiPath({ route, params = {}, query = {} }: ApiRequest): string {
  const path = splitRoute(route).path.replaceAll(/\{(\w+)\}/g, (_braces, name: string) =>
    encodeURIComponent(params[name] ?? ""),
  );
  const pairs = Object.entries(query).flatMap(([name, values = []]) =>
    [values].flat().map((value): [string, string] => [name, value]),
  );
  return pairs.length === 0 ? path : `${path}?${new URLSearchParams(pairs).toString()}`;
}
