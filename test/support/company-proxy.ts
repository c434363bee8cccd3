/** A proxy on the loopback that notes what it gets, and whose responses a test chooses. */
import { createServer, STATUS_CODES, type IncomingMessage } from "node:http";
import { connect } from "node:net";
import { onTestFinished } from "vitest";
import { listenLocally } from "./secret-server.ts";

export const LOGIN = "me:hunter2/+?";

/** @param tunnelPort the port of the loopback to which every tunnel leads */
export async function startCompanyProxy(tunnelPort = 0) {
  const note = ({ method, url, headers }: IncomingMessage) => {
    const login = atob(headers["proxy-authorization"]?.replace("Basic ", "") ?? "");
    proxy.requests.push(`${method} ${url}`);
    return login === LOGIN ? proxy.status : 407;
  };
  // Its error pages quote the request, as Squid's do.
  const server = createServer((request, response) => {
    const status = note(request.resume());
    const quoted = request.rawHeaders.join(" ");
    response.writeHead(status).end(status === 200 ? "" : quoted + encodeURIComponent(quoted));
  }).on("connect", (request, client) => {
    const status = note(request);
    client.on("error", () => undefined).write(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n\r\n`);
    if (status !== 200 || tunnelPort === 0) return void client.end();
    client.pipe(connect(tunnelPort, "127.0.0.1").on("error", () => client.destroy())).pipe(client);
  });
  const host = `127.0.0.1:${await listenLocally(server)}`;
  const proxy = {
    host,
    url: `http://me:${encodeURIComponent(LOGIN.slice(3))}@${host}`,
    status: 200,
    requests: [] as string[],
    close: () => server.close().closeAllConnections(),
  };
  onTestFinished(proxy.close);
  return proxy;
}
