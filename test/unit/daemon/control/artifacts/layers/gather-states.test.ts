/** Conversions on two nodes agree which of them reads a common layer. */
import { expect, it, onTestFinished, vi } from "vitest";
import { gatherStates } from "../../../../../../src/daemon/control/artifacts/layers/gather-states.ts";
import {
  LayerExchange,
  type LayerExchangeDeps,
} from "../../../../../../src/daemon/control/artifacts/layers/layer-exchange.ts";
import { RunningConversions } from "../../../../../../src/daemon/control/artifacts/layers/running-conversions.ts";
import type { PackSession } from "../../../../../../src/domain/index.ts";
import { realClock as clock } from "../../../../../support/real-clock.ts";

const KEY = "a".repeat(32);

type Handler = (peer: string, body: Uint8Array) => Promise<Uint8Array>;

/** @param beforeResponse delays the responses that this node receives */
function createNode(
  handlers: Map<string, Handler>,
  nodeId: string,
  beforeResponse = () => Promise.resolve(),
) {
  const running = new RunningConversions(clock);
  const exchange = new LayerExchange({
    running,
    states: { read: () => Promise.resolve(undefined) },
    isUp: () => true,
    members: {
      self: nodeId,
      others: () => [...handlers.keys()].filter((id) => id !== nodeId),
      findPeer: (id: string) => id,
    },
    transport: {
      handle: (_protocol: string, handler: Handler) => handlers.set(nodeId, handler),
      async request(peer: string, _protocol: string, body: Uint8Array) {
        const response = await handlers.get(peer)!(nodeId, body);
        await beforeResponse();
        return response;
      },
    },
  } as unknown as LayerExchangeDeps);
  /** Resolves when the conversion has decided. */
  return (artifactId: string) =>
    new Promise<"reads" | "waits">((resolve, reject) => {
      const ended = new AbortController();
      onTestFinished(() => ended.abort());
      gatherStates(
        { exchange, running, clock, nodeId },
        {
          conversion: running.begin(artifactId, [KEY]),
          session: {} as PackSession,
          signal: ended.signal,
          waiter: { pause: () => resolve("waits"), resume: () => Promise.resolve() },
          onLog: () => undefined,
        },
      ).then(() => resolve("reads"), reject);
    });
}

it.each([
  ["lower", "rfs-1"],
  ["higher", "rfs-3"],
])("one conversion waits if another with a %s id begins during its question", async (_, id) => {
  const handlers = new Map<string, Handler>();
  let deliver = (): void => undefined;
  const delivery = new Promise<void>((resolve) => (deliver = resolve));
  const beforeResponse = vi.fn(() => delivery);
  const convertOnA = createNode(handlers, "a", beforeResponse);
  const convertOnB = createNode(handlers, "b");
  const first = convertOnA("rfs-2");
  await expect.poll(() => beforeResponse).toHaveBeenCalled();
  const second = await convertOnB(id);
  deliver();
  expect([await first, second].sort()).toEqual(["reads", "waits"]);
});
