/** Compares the dashboard and the alerts with what two daemons expose after some work. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { assembleDemoImage } from "../../../scripts/lib/demo-image.mjs";
import { ERRORS, JOB_STATUSES, TEMPLATE_STATUSES } from "../../../src/domain/index.ts";
import { TestCluster } from "../../support/cluster.ts";
import { waitFor, type TestDaemon } from "../../support/daemon.ts";
import { withFolder } from "../../support/storage.ts";
import { QUERIES, RULES, evaluate, usedLabels, readText } from "./files.ts";

/** Values that only faults bring, from the lists that the daemon takes them from. */
const FAULT_VALUES: Readonly<Record<string, readonly unknown[]>> = {
  "templatecenter_templates status": TEMPLATE_STATUSES,
  "templatecenter_job_duration_seconds_count result": JOB_STATUSES,
  "templatecenter_http_requests_total status": Object.values(ERRORS).map(({ status }) => status),
};
const OF_PROMETHEUS = ["job", "instance"];

let cluster: TestCluster;
let exposed = "";
const scrape = async (node: TestDaemon) => (await node.fetch(node.url, "/metrics")).text();

async function work(node: TestDaemon, dir: string): Promise<void> {
  // No snapshot is made, so nothing is sent.
  const webhook = { name: "ci", url: "http://127.0.0.1:0/", events: ["snapshot.*"] };
  expect((await node.request("POST", "/v1/webhooks", webhook)).status).toBe(201);
  const { reference } = await assembleDemoImage(dir);
  const job = await node.submit({ source_image_ref: reference, writable_layer_size: "64Mi" });
  const { status, template_id } = await node.ended(job.job_id);
  expect(status).toBe("READY");
  const requested = async (path: string) =>
    (await node.request("POST", path, { template_id })).status;
  await waitFor("resolve", async () => (await requested("/v1/resolve")) === 200);
  await waitFor("sandboxes", async () => (await requested("/v1/sandboxes")) === 201);
}

beforeAll(async () => {
  cluster = await TestCluster.make(2);
  await withFolder((dir) => work(cluster.node(0), dir));
  exposed = await waitFor("the metrics that appear a moment later", async () => {
    const text = (await Promise.all(cluster.nodes.map(scrape))).join("\n");
    const late = ["job_duration_seconds_count{", "lag_seconds{", "webhook_dropped_total{"];
    return late.every((name) => text.includes(name)) && text;
  });
});
afterAll(() => cluster.remove());

const listSamples = (metric: string): string =>
  (exposed.match(new RegExp(`^${metric}[{ ].*`, "gm")) ?? []).join("\n");

/** A metric without samples shows no labels: the page generated from the registry has them. */
function listLabels(metric: string): string[] {
  if (listSamples(metric) !== "") return listSamples(metric).match(/\w+(?==")/g) ?? [];
  const row = readText("docs/reference/metrics.md").split(`| \`${metric}\``)[1];
  return row?.split("|")[2]?.match(/\w+/g) ?? [];
}

function* unknownValues(metric: string, matchers: string): Generator<string> {
  for (const [, label = "", values = ""] of matchers.matchAll(/(\w+)[=!~]+"([^"]*)"/g)) {
    if (OF_PROMETHEUS.includes(label)) continue;
    const rare = listLabels(metric).includes(label) ? FAULT_VALUES[`${metric} ${label}`] : [];
    for (const value of values.split("|")) {
      const pair = `${label}="${value}"`;
      if (!listSamples(metric).includes(pair) && !rare?.map(String).includes(value)) yield pair;
    }
  }
}

/** Returns the metrics, labels and values of a query that the daemons do not have. */
function unknownIn(expr: string, visibleLabels: string): string[] {
  const grouped = expr.match(/(?<=\b(?:by|on|without) \([\w, ]*)\w+/g) ?? [];
  const selectors = [...expr.matchAll(/(templatecenter_\w+|\bup\b)(?:\{([^}]*)\})?/g)];
  if (selectors.length === 0) return [expr];
  return selectors.flatMap(([, metric = "", matchers = ""], at) => {
    const isKnown = metric === "up" || listSamples(metric) || exposed.includes(`# TYPE ${metric} `);
    if (!isKnown) return [metric];
    const labels = [...OF_PROMETHEUS, ...listLabels(metric)];
    // A result has the labels of its first metric.
    const used = at === 0 ? [...grouped, ...usedLabels(visibleLabels)] : grouped;
    const missing = used.filter((one) => !labels.includes(one));
    return [...missing, ...unknownValues(metric, matchers)];
  });
}

it("uses only metrics, labels and values that the daemon has", () => {
  expect(RULES.flatMap((rule) => unknownIn(rule.expr, rule.annotations.summary))).toEqual([]);
  expect(QUERIES.flatMap((query) => unknownIn(query.expr, query.legendFormat))).toEqual([]);
  const wrong = 'sum by (a) (templatecenter_members{liveness="gone"}) + templatecenter_b';
  expect(unknownIn(wrong, "{{c}}")).toEqual(["a", "c", 'liveness="gone"', "templatecenter_b"]);
});

it("has data for every panel and variable of the dashboard", async () => {
  const names = exposed.match(/^templatecenter_.*(?= \S+$)/gm) ?? [];
  const series = Object.fromEntries(names.map((name) => [name, "0+1x10"]));
  const found = QUERIES.map(({ expr }) => [expr, 10] as const);
  expect(await evaluate([{ series, found }])).toContain("SUCCESS");
});

it("shows a dead member and the loss of the quorum", async () => {
  const metrics = () => scrape(cluster.node(0));
  await expect.poll(async () => (await cluster.state(0)).quorum.voters).toHaveLength(2);
  await expect.poll(metrics).toContain("\ntemplatecenter_quorum_available 1");
  await cluster.node(1).kill();
  await waitFor("its death", async () => (await metrics()).includes('{liveness="dead"} 1'));
  expect(await metrics()).toContain("\ntemplatecenter_quorum_available 0");
});
