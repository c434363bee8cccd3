// The least that docker-api does for `docker run --rm`: it passes the requests to bare-daemon.mjs,
// and parses what comes back. Usage: bare-docker-api.mjs SOCKET DAEMON_SOCKET
import { Agent, createServer, request } from "node:http";

const [socket, socketPath] = process.argv.slice(2);
const agent = new Agent({ keepAlive: true });

/** Calls `onLine` with each line of the response. Resolves with the last line. */
const call = (path, onLine, body) =>
  new Promise((resolve) => {
    request({ socketPath, agent, method: "POST", path }, (response) => {
      let last;
      response.setEncoding("utf8").on("data", (lines) => {
        for (const line of lines.trimEnd().split("\n")) last = JSON.parse(line);
        onLine?.();
      });
      response.on("end", () => resolve(last));
    }).end(JSON.stringify(body));
  });

const routes = {
  _ping: (response) => response.end("OK"),
  async create(response, _id, config) {
    const image = await call("/images");
    const { id } = await call("/create", undefined, { config, image });
    response.end(JSON.stringify({ Id: id }));
  },
  async wait(response, id) {
    await call(`/wait/${id}`, () => response.headersSent || response.flushHeaders());
    response.end(JSON.stringify({ StatusCode: 0 }));
  },
  start: (response, id) => call(`/main/${id}`, () => response.writableEnded || response.end()),
};

void call("/events");
createServer((incoming, response) => {
  const [name, id] = incoming.url.split("?")[0].split("/").reverse();
  let body = "";
  incoming.on("data", (chunk) => (body += chunk));
  incoming.on("end", () => routes[name](response, id, body && JSON.parse(body)));
})
  .on("upgrade", (_incoming, connection) => {
    connection.write("HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n");
    connection.resume().on("end", () => connection.end());
  })
  .listen(socket, () => console.log("ready"));
