import { duplexPair } from "node:stream";
import { expect, onTestFinished, test } from "vitest";
import { GrpcClient, serveGrpc } from "../../../../../src/client/docker-api/buildkit/grpc.ts";
import type { Fields } from "../../../../../src/client/docker-api/buildkit/protobuf.ts";

/** Returns the length of the first field, as the server has read it. */
async function measure(request: Fields): Promise<number[]> {
  const [server, client] = duplexPair();
  onTestFinished(() => [server, client].forEach((side) => side.destroy()));
  serveGrpc(server, (call) => call.send({ 1: call.request.bytes(1).length }));
  const { send, end, responses } = new GrpcClient(client).open("/measure");
  send(request);
  end();
  return Array.fromAsync(responses, (response) => response.number(1));
}

test("a message of many frames arrives whole", async () => {
  expect(await measure({ 1: Buffer.alloc(1_000_000) })).toEqual([1_000_000]);
});

test.each([
  ["is larger than the limit of 16 MiB", { 1: Buffer.alloc(16 * 1024 ** 2) }],
  ["has more than the limit of 100000 fields", { 1: Array<number>(100_001).fill(0) }],
])("a message is refused that %s", async (reason, request) => {
  await expect(measure(request)).rejects.toThrow(`a gRPC message ${reason}`);
});
