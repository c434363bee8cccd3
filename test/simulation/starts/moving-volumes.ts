/** Cases of `start-conflicts`: starts that arrive while their volume moves from node a to node b. */
import assert from "node:assert/strict";
import { listClients } from "../shutdown/kinds.ts";
import type { Client } from "./client.ts";
import { SUBJECT } from "./kinds.ts";
import { NAMED, planContainer } from "./requests.ts";

async function planWithVolume(client: Client) {
  const { nodes } = client.node.daemon!.state;
  await client.until("the members", () => nodes.all().filter((one) => one.healthy).length === 3);
  const request = await planContainer(client, SUBJECT, { volumes: [NAMED], main: undefined });
  // The other nodes need a moment to learn of the template.
  await client.sleep(2_000);
  return request;
}

/** @returns the result of the start, which begins when the move has the volume's disk */
async function startDuringMove<T>(client: Client, start: () => Promise<T>): Promise<T> {
  const { services, moves } = client.core;
  const path = client.node.daemon!.state.volumes.imagePath(NAMED.name);
  const move = services.volumes.move(NAMED.name, { node: "b" }, client.context());
  await client.until("the move", () => moves.isMoving(path));
  return (await Promise.all([start(), move]))[0];
}

const listVolumeNodes = (client: Client): string[] =>
  listClients(client).flatMap(({ node }) =>
    node.daemon!.state.volumes.has(NAMED.name) ? [node.name] : [],
  );

export async function createDuringMove(client: Client): Promise<void> {
  const request = { ...(await planWithVolume(client)), node: undefined };
  const { sandboxes, context } = listClients(client)[2]!;
  const { node_id } = await startDuringMove(client, () => sandboxes.run(request, context()));
  assert.deepEqual([node_id, listVolumeNodes(client)], ["b", ["b"]]);
}

export async function createOnSourceDuringMove(client: Client): Promise<void> {
  const request = await planWithVolume(client);
  const created = startDuringMove(client, () => client.sandboxes.run(request, client.context()));
  await assert.rejects(created, { code: "volume_elsewhere" });
  const missing = { ...request, node: "b", volumes: [{ ...NAMED, name: "missing" }] };
  await assert.rejects(client.sandboxes.run(missing, client.context()), {
    code: "volume_not_found",
  });
}

export async function restartDuringMove(client: Client): Promise<void> {
  const { sandboxes, context } = client;
  await sandboxes.run(await planWithVolume(client), context());
  await sandboxes.stop(SUBJECT, {}, context());
  const { status } = await startDuringMove(client, () =>
    sandboxes.start(SUBJECT, { idle: true }, context()),
  );
  assert.deepEqual([status, listVolumeNodes(client)], ["RUNNING", ["a"]]);
}
