import { expect, test } from "vitest";
import { createRecords } from "../../../../src/daemon/control/records/records.ts";
import { createTagService } from "../../../../src/daemon/control/templates/tags.ts";
import { CONFIG_ID, type ClusterConfig } from "../../../../src/domain/index.ts";
import { MemberNet, type Member } from "../../../support/members.ts";
import { realRandom } from "../../../support/http-app.ts";

test("a value that the catalog would refuse is refused before a quorum can choose it", async () => {
  const net = new MemberNet();
  const member = await net.found("a");
  const edit = (part: Partial<ClusterConfig>) =>
    net.run(
      member.cluster.registers.update("cluster", CONFIG_ID, (current) =>
        current === undefined ? undefined : { ...current, ...part },
      ),
    );
  await expect(edit({ cluster_id: "x".repeat(300) })).rejects.toMatchObject({ code: "internal" });
  // Later values are made from the current one, so a bad one would block them all.
  await edit({ created_at: "2026-01-01T00:00:00.000Z" });
  expect(member.config()).toMatchObject({
    cluster_id: "c1",
    created_at: "2026-01-01T00:00:00.000Z",
  });
  await net.stop();
});

test("a tag that is put back stays, although one voter had accepted a failed move", async () => {
  const net = new MemberNet();
  const a = await net.found("a");
  const b = await net.join(a, "b");
  await net.join(a, "c");
  const isVoting = ({ cluster, config }: Member) =>
    config().voters.nodes.length === 3 && cluster.registers.status().active;
  await net.until("three voters", () => net.members.every(isVoting));
  const promote = ({ catalog, cluster, clock }: Member, template_id: string) => {
    const records = createRecords(catalog, cluster.registers);
    const tags = createTagService({
      catalog,
      // Lets a node that is cut off get as far as the tag.
      records: { ...records, read: async () => ({ status: "READY" }) as never },
      templates: { get: () => ({ template_id, status: "READY" }) } as never,
      clock,
      random: realRandom,
    });
    return net.run(tags.promote("prod", { template_id }, { actor: "me", requestId: "r" }));
  };
  await promote(a, "tpl-old");
  net.down.add("pa");
  await expect(promote(a, "tpl-new")).rejects.toMatchObject({ code: "no_quorum" });
  await promote(b, "tpl-old");
  net.down.delete("pa");
  const found = await net.run(a.cluster.registers.read("tag", "prod"));
  expect(found?.value).toMatchObject({ template_id: "tpl-old", history: [{}] });
  await net.stop();
});
