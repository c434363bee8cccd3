/** Webhooks in a cluster whose majority runs b0686d1, which has no webhooks. */
import { expect, it, onTestFinished } from "vitest";
import { startReceiver, tinyTemplate } from "../../support/webhook-receiver.ts";
import { Fleet, finished, must } from "../fleet.ts";

it("one present node reports the changes of released ones, also after a downgrade", async () => {
  const [fleet, receiver] = await Promise.all([Fleet.make(), startReceiver()]);
  onTestFinished(() => fleet.remove().finally(() => receiver.close()));
  const [old, , node] = await fleet.addVoters();
  await fleet.restart(node, "present");
  await fleet.agree();
  await must(node, "POST", "/v1/webhooks", { name: "ci", url: receiver.url });
  const id = await finished(old, await old.submit(await tinyTemplate(fleet.dir)));
  await receiver.until(id, "template.build_succeeded");
  const silent = { reason: expect.stringContaining("an earlier release") as string };
  await expect
    .poll(() => node.get("/v1/webhooks/ci"))
    .toMatchObject({ pending: 0, unanswered: [silent, silent] });

  await fleet.restart(node, "released");
  await fleet.agree();
  await must(old, "DELETE", `/v1/templates/${id}`);
  await fleet.restart(node, "present");
  await receiver.until(id, "template.deleted");
  expect(receiver.taken(id).map(({ type }) => type)).toEqual(
    ["created", "ready", "build_succeeded", "deleted"].map((one) => `template.${one}`),
  );
  await fleet.agree();
  expect(fleet.complaints()).toEqual([]);
});
