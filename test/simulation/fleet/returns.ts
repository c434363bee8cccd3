/**
 * The scenario `returns`: users delete what an absent host has, and use the names again. The host
 * returns after the tombstones were purged. The seed chooses among the kinds of absence.
 */
import assert from "node:assert/strict";
import { LIMITS, listCarriedIds, type RunSandboxRequest } from "../../../src/domain/index.ts";
import type { Scenario } from "../simulation.ts";
import { LATE_TIMER_MS } from "../world.ts";
import { DAY_MS, Fleet } from "./fleet.ts";
import type { FleetNode } from "./node.ts";
import { createFleetScenario } from "./scenario.ts";

const ABSENCES = ["suspended", "removed", "cut off", "too long"] as const;

const servicesOf = (node: FleetNode) => node.running.core.services;

/** Lists the names of a host's sandboxes and volumes, without the varying end of a suffix. */
const listNames = ({ running }: FleetNode): string =>
  [...running.runtime.sandboxes.list(), ...running.state.volumes.list()]
    .map(({ name = "" }) => name.replace(/(?<=-returned)-\w+$/, ""))
    .sort()
    .join(" ");

async function run(fleet: Fleet, absence: (typeof ABSENCES)[number]): Promise<void> {
  let requests = 0;
  const context = () => ({ requestId: `request-${++requests}`, actor: "client" });
  const until = (what: string, isDone: () => boolean) =>
    fleet.waitFor(180_000, () => (isDone() ? undefined : `not yet: ${what}`));
  const passDays = async (count: number) => {
    for (let day = 0; day < count; day++) {
      fleet.world.skip(DAY_MS);
      await fleet.sleep(LATE_TIMER_MS + 70_000);
    }
  };
  await fleet.add(3);
  await fleet.waitFor(60_000, () => fleet.findQuorumRisk());
  const [home, , away] = fleet.working as [FleetNode, FleetNode, FleetNode];
  const services = servicesOf(home);
  const build = async (name: string) => {
    const source = { source_image_ref: `registry.sim/${name}:1`, writable_layer_size: "1Gi" };
    const { template_id: id } = await services.templates.createFromImage(source, context());
    await until("the template", () =>
      fleet.working.every(
        ({ running }) => running.state.records.get("template", id)?.status === "READY",
      ),
    );
    return id;
  };
  const [template_id, oldTemplate] = [await build("app"), await build("old")];
  const start = (node: FleetNode, name: string, more: Partial<RunSandboxRequest> = {}) =>
    servicesOf(node).sandboxes.run({ template_id, name, node: node.name, ...more }, context());
  const createVolume = (node: FleetNode, name: string, copies = 1) =>
    servicesOf(node).volumes.create(
      { name, node: node.name, ...(copies > 1 && { copies }) },
      context(),
    );

  const { sandbox_id } = await start(away, "plain", { sandbox_id: "chosen" });
  const { snapshot_id } = await services.snapshots.create(sandbox_id, {}, context());
  await start(away, "durable", { durable: true, template_id: oldTemplate });
  for (const name of ["plain", "durable"])
    await servicesOf(away).sandboxes.pause(name, {}, context());
  await createVolume(away, "single");
  await createVolume(away, "copied", 2);
  if (absence === "suspended") await createVolume(away, "archive");
  if (absence === "cut off") await start(away, "lost");
  await fleet.sleep(5_000);
  fleet.lose(away, absence === "cut off" ? "isolated" : "switched off");
  await fleet.awaitAgreement();

  for (const name of ["plain", "durable"]) await services.sandboxes.delete(name, context());
  await home.running.core.durability.lostVolumes.findNode(
    home.running.runtime.volumeService,
    "copied",
    home.name,
  );
  for (const name of ["single", "copied"]) await services.volumes.delete(name, context());
  await services.snapshots.delete(snapshot_id, {}, context());
  await services.templates.delete(oldTemplate, {}, context());
  await start(home, "plain", { sandbox_id });
  await start(home, "durable");
  for (const name of ["single", "copied"]) await createVolume(home, name);
  if (absence !== "suspended")
    await until("the removal", () => !(away.name in fleet.config.members));
  if (absence === "cut off") {
    // The users who have deleted `single` could not know of this sandbox.
    await start(away, "unknown", { volumes: [{ name: "single", path: "/data" }] });
    await start(home, "lost");
    for (const node of [home, away]) {
      await createVolume(node, "twice");
      await start(node, `id-${node === home ? "home" : "away"}`, { sandbox_id: "same" });
    }
  }
  const successors = listNames(home);

  await fleet.sleep(60_000);
  await passDays(absence === "too long" ? LIMITS.deletionKeptMs / DAY_MS + 1 : 3);
  const { catalog } = home.running.state;
  assert.deepEqual(
    (await catalog.tombstones(Infinity, Infinity)).filter(({ kind }) => kind === "template"),
    [],
  );
  if (absence === "too long") {
    assert.deepEqual(listCarriedIds(catalog, "owner"), []);
    await assert.rejects(fleet.bringBack(away));
    assert.ok(!(away.name in fleet.config.members));
    return assert.equal(listNames(away), "copied durable plain single");
  }
  if (absence === "suspended") {
    assert.ok(fleet.config.members[away.name]?.suspended_at);
    assert.ok(!fleet.config.voters.nodes.includes(away.name));
    await assert.rejects(createVolume(home, "archive"), { code: "volume_already_exists" });
  }

  await fleet.bringBack(away);
  await fleet.waitFor(60_000, () => fleet.findQuorumRisk());
  await fleet.sleep(130_000);
  const kept = {
    suspended: "archive",
    removed: "",
    "cut off": "id-away-returned lost-returned single-returned twice-returned unknown-returned",
  };
  assert.equal(listNames(away), kept[absence]);
  assert.equal(listNames(home), successors);
  assert.deepEqual(listCarriedIds(catalog, "owner"), []);
  assert.deepEqual([...away.running.runtime.replicas.ofSandboxes()], []);
  for (const {
    running: { state },
  } of fleet.working) {
    assert.deepEqual(
      [...state.records.list("template")].map((one) => one.template_id),
      [template_id],
    );
    assert.equal(state.catalog.stateHash(), catalog.stateHash());
    assert.deepEqual(state.cluster.warnings.list(), []);
  }
}

export const returns: Scenario = {
  ...createFleetScenario(3, 0),
  async script(sim) {
    const absence = ABSENCES[sim.seed % ABSENCES.length]!;
    sim.world.hasValidUuids = true;
    await run(new Fleet(sim, true), absence);
    sim.world.count(`absence: ${absence}`);
  },
};
