/** An HTTPS server that notes what it gets, and upstream proxies, all of the test's own. */
import { once } from "node:events";
import type { IncomingHttpHeaders } from "node:http";
import { createSecureServer, type Http2ServerRequest, type Http2ServerResponse } from "node:http2";
import { connect, createServer, type AddressInfo, type Server, type Socket } from "node:net";
import { createSecureContext } from "node:tls";
import { createAuthority, issueCertificate } from "../../src/daemon/proxy/certificates.ts";

export const VALUE = "sk-live-4f9a1c7e2b8d40aa";

export async function listenLocally(server: Server): Promise<number> {
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return (server.address() as AddressInfo).port;
}

type Handler = (request: Http2ServerRequest, response: Http2ServerResponse) => void;

/** It has a certificate for every name. Paths without a handler echo the Authorization header. */
export async function openSecretServer() {
  const authority = await createAuthority("servers", Date.now());
  const seen: { url: string; version: string; headers: IncomingHttpHeaders }[] = [];
  const handlers = new Map<string, Handler>();
  const handle: Handler = (request, response) => {
    const { url, httpVersion: version, headers } = request;
    seen.push({ url, version, headers });
    const handler = handlers.get(url);
    if (handler !== undefined) return handler(request, response);
    response.setHeader("x-echo", headers.authorization ?? "");
    response.end(`got ${headers.authorization}\n`);
  };
  const server = createSecureServer(
    {
      allowHTTP1: true,
      SNICallback: (name, done) =>
        void issueCertificate(authority, name, Date.now()).then((pair) =>
          done(null, createSecureContext(pair)),
        ),
    },
    handle,
  );
  const port = await listenLocally(server);
  return {
    server,
    port,
    authority,
    seen,
    handlers,
    handle,
    host: `localhost:${port}`,
    lastAuthorization: () => seen.at(-1)?.headers.authorization,
  };
}
export type SecretServer = Awaited<ReturnType<typeof openSecretServer>>;

/** Speaks HTTP CONNECT and SOCKS5, and leads every tunnel to one port of the loopback. */
export function createUpstreamProxy(port: number) {
  const tunnels: string[] = [];
  const negotiate = async (client: Socket) => {
    const read = async (reply: number[] = []) => {
      client.write(Buffer.from(reply));
      return ((await once(client, "data")) as [Buffer])[0];
    };
    const first = await read();
    if (first[0] === 5) {
      const login = (await read([5, 2]))
        .toString()
        .match(/[!-~]+/g)
        ?.join(":");
      const request = await read([1, 0]);
      tunnels.push(
        `${login} ${request[3] === 1 ? request.subarray(4, 8).join(".") : request.subarray(5, -2).toString()}:${request.readUInt16BE(request.length - 2)}`,
      );
      client.write(Buffer.from([5, 0, 0, 1, 0, 0, 0, 0, 0, 0]));
    } else {
      tunnels.push(
        `${atob(/Basic (\S+)/.exec(first.toString())?.[1] ?? "")} ${first.toString().split(" ")[1]}`,
      );
      client.write("HTTP/1.1 200 OK\r\n\r\n");
    }
    client.pipe(connect(port, "127.0.0.1").on("error", () => client.destroy())).pipe(client);
  };
  return {
    tunnels,
    server: createServer(
      (client) => void negotiate(client.on("error", () => undefined)).catch(() => client.destroy()),
    ),
  };
}

/** A script by which a guest's busybox requests `https://localhost:PORT` of its host. */
export const requestFromGuest = (port: number, header: string, path = "/"): string =>
  `d=$(busybox mktemp -d -p /dev/shm); busybox mkfifo $d/in; exec 3<>$d/in 4>&1
  printf 'GET ${path} HTTP/1.0\\r\\nHost: localhost:${port}\\r\\n%s\\r\\n\\r\\n' "${header}" >&3
  busybox timeout 60 busybox nc 10.0.2.2 ${port} -e sh -c 'busybox ssl_client -s 5 -n localhost 5<&0 <&3 >&4'
  busybox rm -r $d`;
