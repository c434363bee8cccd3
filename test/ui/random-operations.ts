/** Random changes to objects of every kind, for tests that watch the cluster from elsewhere. */
import { join } from "node:path";
import type { Row, TestDaemon } from "../support/daemon.ts";
import type { Dice } from "../support/dice.ts";
import { type ClusterSite, Refusal, sendAs } from "./cluster-site.ts";
import { uniqueName } from "./sample-objects.ts";

/** A method and a path below the collection, in which `KEY` stands for an object, and a body. */
type Operation = readonly [request: string, body?: Row];

function listOperations(site: ClusterSite, dice: Dice): Record<string, readonly Operation[]> {
  const name = uniqueName("new");
  const isOn = dice.below(2) === 0;
  const size_bytes = (17 + dice.below(40)) * 2 ** 20;
  const missing = `oci:${join(site.a.dataDir, "none")}:1`;
  const remove: Operation = ["DELETE /KEY"];
  return {
    sandboxes: [
      ["POST ", { template_id: "web", name }],
      ["POST /KEY/pause", {}],
      ["POST /KEY/resume", {}],
      ["POST /KEY/stop", { grace_s: 0 }],
      ["POST /KEY/start", {}],
      ["POST /KEY/snapshots", { display_name: name }],
      ["PUT /KEY/timeout", { timeout_s: 7_200 }],
      ["PUT /KEY/settings", { name }],
      remove,
    ],
    templates: [
      ["POST /from-image", { source_image_ref: missing, writable_layer_size: "64Mi" }],
      ["POST /KEY/redo", { distribution_scope: ["a"] }],
      ["PUT /KEY/alias", { alias: name }],
      ["PUT /KEY/labels", { labels: { team: name } }],
      ["PUT /KEY/protection", { protected: isOn }],
      remove,
    ],
    tags: [[`PUT /${name}`, { template_id: "web" }], ["POST /KEY/rollback", {}], remove],
    snapshots: [["PUT /KEY/protection", { protected: isOn }], remove],
    volumes: [
      ["POST ", { name, size_bytes }],
      ["POST /KEY/resize", { size_bytes }],
      ["POST /KEY/snapshots", { name }],
      remove,
    ],
    networks: [["POST ", { name }], ["POST /KEY/pause"], ["POST /KEY/resume"], remove],
    secrets: [
      ["POST ", { name, value: "hush", hosts: ["api.example.test"] }],
      ["PUT /KEY", { value: name, hosts: [`${name}.example.test`] }],
      remove,
    ],
    webhooks: [
      ["POST ", { name, url: site.receiver.url }],
      ["PUT /KEY", { url: `${site.receiver.url}/${name}` }],
      remove,
    ],
    tokens: [["POST ", { name, role: "use" }], remove],
    projects: [
      ["POST ", { name }],
      ["PUT /KEY", { max_sandboxes: 1 + dice.below(50) }],
      ["POST /KEY/suspend", {}],
      ["POST /KEY/resume", {}],
      remove,
    ],
    nodes: [["POST /KEY/drain", { drained: isOn }]],
  };
}

/**
 * Makes a change to each kind of object. The node may refuse a change, which another then replaces.
 * @param keys the objects that may be changed, by their kind
 * @returns the requests that have succeeded
 */
export async function operateRandomly(
  site: ClusterSite,
  node: TestDaemon,
  keys: ReadonlyMap<string, readonly string[]>,
  dice: Dice,
): Promise<string[]> {
  const done: string[] = [];
  for (const [kind, objects] of dice.shuffled([...keys])) {
    const isCluster = ["tokens", "projects", "nodes"].includes(kind);
    const send = sendAs(node, isCluster ? site.operator : site.customer);
    for (const [request, body] of dice.shuffled(listOperations(site, dice)[kind] ?? [])) {
      const [method = "", path = ""] = request.replace("KEY", dice.pick(objects) ?? "").split(" ");
      try {
        await send(method, `/v1/${kind}${path}`, body);
        done.push(`${method} /v1/${kind}${path}`);
        break;
      } catch (error) {
        if (!(error instanceof Refusal)) throw error;
      }
    }
  }
  return done;
}
