/** The requests that `docker-api` sends, and its responses while the daemon's events are late. */
import { once } from "node:events";
import { type IncomingMessage, createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { afterAll, afterEach, beforeAll, expect, test, vi } from "vitest";
import { fromDockerId } from "../../src/client/docker-api/protocol/ids.ts";
import { BOX, DockerUser } from "../support/docker.ts";
import { scaled } from "../support/time-scale.ts";
import { daemon, useDockerNode } from "./setup/docker-node.ts";

const user = new DockerUser();
const { attempt, docker } = user;
const POLL = { timeout: scaled(60_000) };

const requests: string[] = [];
let events: IncomingMessage | undefined;
const proxy = createServer((incoming, outgoing) => {
  const { method, url = "", headers } = incoming;
  // The regular check that the daemon's data still exists belongs to no command.
  const isDataCheck = url.startsWith("/v1/nodes") && headers["cache-control"] === "no-cache";
  if (!isDataCheck) requests.push(`${method} ${url.replace(/\?.*/, "")}`);
  const sent = request(daemon.url + url, { method, headers }, (response) => {
    outgoing.writeHead(response.statusCode ?? 502, response.headers).flushHeaders();
    if (url.startsWith("/v1/events")) events = response;
    response.on("data", (bytes) => outgoing.write(bytes)).on("close", () => outgoing.end());
  });
  incoming.pipe(sent.on("error", () => outgoing.destroy()));
  outgoing.on("close", () => sent.destroy());
});

useDockerNode(user);
beforeAll(async () => {
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  await user.follow({ url: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}` });
  await vi.waitFor(() => expect(events).toBeDefined(), POLL);
  await docker(`run --rm ${BOX} sh -c :`);
});
afterEach(() => {
  events?.resume();
});
afterAll(() => proxy.close().closeAllConnections());

/** docker's command line would look the container up first. */
async function post(path: string) {
  const sent = request({ socketPath: user.socket, method: "POST", path }).end();
  const [response] = (await once(sent, "response")) as [IncomingMessage];
  return { status: response.statusCode, body: await text(response) };
}

async function listActions(container: string): Promise<string[]> {
  const until = `--until ${Date.now() / 1_000 + 0.01}`;
  const lines = await docker(`events -f container=${container} ${until} --format {{.Action}}`);
  return lines.split("\n");
}

/** Resolves when docker-api has handled all earlier events. */
async function catchUp(): Promise<void> {
  events?.resume();
  const id = await docker(`create ${BOX}`);
  await user.own("rm -f", fromDockerId("sb", id));
  await expect.poll(() => listActions(id), POLL).toContain("destroy");
}

test.each([
  { name: "removed", flags: "--rm ", areEventsLate: false },
  { name: "removed-late", flags: "--rm ", areEventsLate: true },
  { name: "kept", flags: "", areEventsLate: false },
  { name: "kept-late", flags: "", areEventsLate: true },
])("a run takes five requests, and has each event once: $name", async (given) => {
  const { name, flags, areEventsLate } = given;
  const actions = ["create", "attach", "start", "die", ...(flags === "" ? [] : ["destroy"])];
  requests.length = 0;
  if (areEventsLate) events?.pause();
  // The command outlasts the response to its start, as it waits for its input.
  expect(
    await attempt(`run -i ${flags}--name ${name} ${BOX} sh -c`, ["cat; exit 3"], "input"),
  ).toMatchObject({ exitCode: 3, stdout: "input", stderr: "" });
  expect(await listActions(name)).toEqual(actions);
  const count = requests.length;
  const id = /sb-\w+/.exec(requests.join())?.[0] ?? "";
  await catchUp();
  const own = requests.filter((line, at) => at < count || line.includes(id));
  expect(own).toEqual([
    "GET /v1/images",
    "POST /v1/sandboxes",
    `GET /v1/sandboxes/${id}/config`,
    `GET /v1/sandboxes/${id}/wait`,
    `POST /v1/sandboxes/${id}/processes/attachment/input`,
  ]);
  expect(await listActions(name)).toEqual(actions);
});

test("the responses show what another client has done, before its events arrive", async () => {
  const id = await docker(`create ${BOX}`);
  const paused = await docker(`create ${BOX}`);
  const deleted = await docker(`create ${BOX}`);
  events?.pause();
  await user.own("start", ...[id, paused].map((one) => fromDockerId("sb", one)));
  await user.own("sandbox pause", fromDockerId("sb", paused));
  await user.own("rm -f", fromDockerId("sb", deleted));

  expect(await post(`/containers/${id}/start`)).toMatchObject({ status: 304 });
  expect(await post(`/containers/${paused}/attach?stream=1`)).toMatchObject({ status: 409 });
  expect((await post(`/containers/${paused}/start`)).body).toContain("try unpause instead");
  for (const action of ["wait?condition=removed", "attach?stream=1", "start"])
    expect(await post(`/containers/${deleted}/${action}`)).toMatchObject({ status: 404 });

  await catchUp();
  expect(await listActions(id)).toEqual(["create", "start"]);
  expect(await listActions(paused)).toEqual(["create", "start", "pause"]);
  await docker("rm -f", id, paused);
});

test("a short id of `docker ps` is found without another list, until its container is gone", async () => {
  const id = await docker(`create ${BOX}`);
  const short = await docker("ps -lq");
  requests.length = 0;
  expect(await docker("container inspect -f {{.Id}}", short)).toBe(id);
  expect(requests).not.toContain("GET /v1/sandboxes");
  await user.own("rm -f", fromDockerId("sb", id));
  await user.expectFailure(`container inspect ${short}`, 1, "No such container");
});

test("an ordinary run leaves no warning in the daemon's log", async () => {
  await docker(`run --rm ${BOX} sh -c :`);
  const lines = daemon.output.split("\n");
  expect(lines.filter((line) => /warn/i.test(line) && line.includes("has ended"))).toEqual([]);
});
