import { expect, test } from "vitest";
import { Outbox } from "../../../../src/gossip/registers/outbox.ts";
import type { WireOperation } from "../../../../src/gossip/registers/messages.ts";

const voters = { number: 1, nodes: ["n0"], previous: [] };
const MAX_WAITING = 10_000;
/** The outbox sends up to four messages at once. Further operations have to wait. */
const operation = (index: number): WireOperation => ({ k: `template/${index}`, p: [1, "n1"] });

/** Makes an outbox whose voter responds only after `respond` is called. `sent` has the messages. */
function heldOutbox() {
  const sent: (readonly WireOperation[])[] = [];
  let respond: () => void = () => undefined;
  const held = new Promise<void>((resolve) => (respond = resolve));
  const outbox = new Outbox(async (_, operations) => {
    sent.push(operations);
    await held;
    return operations.map(() => ({ ok: true }));
  });
  return { outbox, sent, respond };
}

const settle = () => new Promise((resolve) => setImmediate(resolve));

test("concurrent operations share one message, and each gets its own result", async () => {
  const outbox = new Outbox(async (_, operations) =>
    operations.map(({ k }) => ({ ok: k === "template/1" })),
  );
  const results = await Promise.all(
    [0, 1, 2].map((index) => outbox.request(voters, operation(index))),
  );
  expect(results).toEqual([{ ok: false }, { ok: true }, { ok: false }]);
});

test("the queue for a silent voter is limited: the oldest operations are refused", async () => {
  const { outbox, sent, respond } = heldOutbox();
  const underWay: Promise<unknown>[] = [];
  for (let index = 0; index < 4; index++) {
    underWay.push(outbox.request(voters, operation(index)));
    await settle();
  }
  expect(sent.map((operations) => operations.length)).toEqual([1, 1, 1, 1]);

  const refused: number[] = [];
  const codes = new Set<unknown>();
  const extra = 3;
  const waiting = Array.from({ length: MAX_WAITING + extra }, (_, index) =>
    outbox.request(voters, operation(4 + index)).catch((error: unknown) => {
      refused.push(index);
      codes.add((error as { code?: unknown }).code);
      return undefined;
    }),
  );
  await settle();
  expect(refused).toEqual([0, 1, 2]);
  expect([...codes]).toEqual(["peer_unreachable"]);

  respond();
  await Promise.all(underWay);
  const results = await Promise.all(waiting);
  expect(results.filter((result) => result?.ok === true)).toHaveLength(MAX_WAITING);
  expect(sent.slice(4).every((operations) => operations.length <= 500)).toBe(true);
});

test("waiting operations are refused when the node stops", async () => {
  const { outbox, respond } = heldOutbox();
  const underWay: Promise<unknown>[] = [];
  for (let index = 0; index < 4; index++) {
    underWay.push(outbox.request(voters, operation(index)));
    await settle();
  }
  const waiting = outbox.request(voters, operation(4));
  outbox.close();
  await expect(waiting).rejects.toMatchObject({ code: "peer_unreachable" });
  respond();
  await Promise.all(underWay);
});
