/** Requests as clients of CubeMaster send them, and their responses. */
import type { Row } from "./daemon.ts";

export interface CubeResponse {
  readonly status: number;
  readonly code: number;
  readonly message: string;
  readonly body: Row;
  readonly headers: Headers;
}

type Fetch = (path: string, options: RequestInit) => Promise<Response> | Response;

/** @returns a function that sends `GET /cube/snapshot` and the like, with a JSON body */
export const cubeClient =
  (fetch: Fetch) =>
  async (
    request: string,
    body?: unknown,
    headers: Record<string, string> = {},
  ): Promise<CubeResponse> => {
    const [method = "", path = ""] = request.split(" ");
    const response = await fetch(path, {
      method,
      headers: { host: "localhost", ...headers },
      ...(body === undefined
        ? {}
        : { body: typeof body === "string" ? body : JSON.stringify(body) }),
    });
    const text = await response.text();
    const type = response.headers.get("content-type") ?? "";
    const read = (type.includes("json") ? JSON.parse(text) : { text }) as Row;
    const { ret_code: code = 0, ret_msg: message = "" } = (read["ret"] ?? {}) as Row;
    return {
      status: response.status,
      code: Number(code),
      message: String(message),
      body: read,
      headers: response.headers,
    };
  };
