/** The kinds of callers of the access table, and how each sends a request. */
import { once } from "node:events";
import { request, type IncomingMessage, type RequestOptions } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { SOCKET_NAME } from "../../../src/system/data-folder.ts";
import type { TestDaemon } from "../../support/daemon.ts";
import { NOBODY, connectAs } from "../../support/other-user.ts";

export interface Attempt {
  /** Such as `GET /v1/templates`. */
  readonly line: string;
  readonly body?: object;
  readonly headers?: Readonly<Record<string, string>>;
}

export type Send = (attempt: Attempt) => Promise<{ status: number; text: string }>;

export const sendWith =
  (url: string, options: Omit<RequestOptions, "headers"> & Pick<Attempt, "headers"> = {}): Send =>
  async ({ line, body, headers }) => {
    const [method, path] = line.split(" ");
    const all = { "content-type": "application/json", ...options.headers, ...headers };
    const sent = request(url, { ...options, method, path, headers: all });
    sent.end(body && JSON.stringify(body));
    const [response] = (await once(sent, "response")) as [IncomingMessage];
    return { status: response.statusCode ?? 0, text: await text(response) };
  };

export const overSocket = ({ url, dataDir }: TestDaemon): Send =>
  sendWith(url, { socketPath: join(dataDir, SOCKET_NAME) });

export const asOtherUser = ({ url }: TestDaemon): Send =>
  sendWith(url, { createConnection: () => connectAs(NOBODY, url) });

/** The browser of the daemon's user, on a site whose name has been made to resolve to this host. */
export const fromOtherSite = ({ url }: TestDaemon): Send =>
  sendWith(url, { headers: { host: "other.example" } });

export const withToken = ({ url }: TestDaemon, token: string): Send =>
  sendWith(url, { headers: { authorization: `Bearer ${token}`, "x-sandbox-token": token } });
