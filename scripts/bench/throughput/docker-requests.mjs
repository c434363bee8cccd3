// Sends the requests of `docker run --rm`. Docker's command line would take longer than the daemon.
import { once } from "node:events";
import { Agent, request } from "node:http";
import { text } from "node:stream/consumers";

const CONFIG = { AttachStdout: true, AttachStderr: true, HostConfig: { AutoRemove: true } };

/** Resolves with the response as soon as its head has arrived. */
export async function send(options, body) {
  const headers = body === undefined ? {} : { "content-type": "application/json" };
  const sent = request({ method: "POST", headers, ...options }).end(JSON.stringify(body));
  const [response] = await once(sent, "response");
  if (response.statusCode < 300) return response;
  throw new Error(`${options.path}: ${response.statusCode} ${await text(response)}`);
}

async function attach(socketPath, id) {
  const path = `/containers/${id}/attach?stream=1&stdout=1&stderr=1`;
  const headers = { connection: "Upgrade", upgrade: "tcp" };
  const sent = request({ socketPath, method: "POST", path, headers, agent: false }).end();
  const [, connection] = await once(sent, "upgrade");
  return connection.resume();
}

/** Resolves when the container is deleted. @throws Error unless its command has succeeded */
export async function runContainer(socketPath, config) {
  const agent = new Agent({ keepAlive: true });
  const post = (path, body) => send({ socketPath, agent, path: `/containers/${path}` }, body);
  await text(await send({ socketPath, agent, method: "GET", path: "/_ping" }));
  const { Id: id } = JSON.parse(await text(await post("create", { ...CONFIG, ...config })));
  const output = await attach(socketPath, id);
  const waiting = await post(`${id}/wait?condition=removed`);
  await text(await post(`${id}/start`));
  const result = await text(waiting);
  output.destroy();
  agent.destroy();
  if (JSON.parse(result).StatusCode !== 0) throw new Error(`the container has failed: ${result}`);
}
