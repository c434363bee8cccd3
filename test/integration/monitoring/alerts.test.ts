import { expect, it, onTestFinished } from "vitest";
import { openCliShell } from "../../support/cli-shell.ts";
import { RULES, evaluate, usedLabels, readText } from "./files.ts";

/** Every fault begins after this many minutes, which is longer than any rule waits. */
const MINUTES = 80;
const gauge = (before: number, after = before) => `${before}+0x${MINUTES} ${after}+0x${MINUTES}`;
/** Takes the growth in a minute. */
const counter = (before: number, after = before) =>
  `0+${before}x${MINUTES} ${before * MINUTES + after}+${after}x${MINUTES}`;
const slower = (bucket: string) => ({
  [`${bucket}le="0.05"}`]: counter(100, 50),
  [`${bucket}le="1"}`]: counter(100),
  [`${bucket}le="+Inf"}`]: counter(100),
});

const FAULTS: readonly (readonly [alert: string, series: Record<string, string>])[] = [
  ["Down", { up: gauge(1, 0) }],
  ["Restarting", { process_start_time_seconds: counter(0, 60) }],
  ["NoQuorum", { quorum_available: gauge(1, 0) }],
  ["MemberDead", { 'members{liveness="dead"}': gauge(0, 1) }],
  ["LinkBroken", { broken_links: gauge(0, 1) }],
  ["DataLost", { 'lost_objects{type="volume"}': gauge(0, 1) }],
  ["ClusterProblem", { 'cluster_warnings{code="clock_skew"}': gauge(0, 1) }],
  ["CatalogsDiffer", { 'sync_diverged_seconds{peer="b"}': gauge(2, 400) }],
  [
    "CatalogsDiffer",
    { 'sync_diverged_seconds{peer="b"}': gauge(400), 'members{liveness="dead"}': gauge(1, 0) },
  ],
  ["CannotWrite", { catalog_degraded: gauge(0, 1), storage_write_failing: gauge(0, 1) }],
  ["CannotWrite", { catalog_degraded: gauge(0), storage_write_failing: gauge(0, 1) }],
  ["WaitsForKvm", { 'accelerator{state="waiting"}': gauge(0, 1) }],
  ["WaitsForMemory", { sandboxes_waiting_for_memory: gauge(0, 1) }],
  ["DiskFilling", { 'storage_mode{mode="warn"}': gauge(0, 1) }],
  ["DiskFull", { 'storage_mode{mode="reject"}': gauge(0, 1) }],
  ["DiskFull", { 'storage_mode{mode="delete_only"}': gauge(0, 1) }],
  ["DamagedChunks", { 'swarm_refused_total{reason="chunk_mismatch"}': counter(0, 1) }],
  ["ProvenanceRefused", { provenance_refused_total: counter(0, 1) }],
  [
    "JobsFailing",
    {
      'job_duration_seconds_count{result="FAILED"}': counter(1, 3),
      'job_duration_seconds_count{result="READY"}': counter(2),
    },
  ],
  ["TemplatesIncomplete", { 'templates{status="PARTIALLY_READY"}': gauge(0, 1) }],
  [
    "InternalErrors",
    {
      'http_requests_total{status="500"}': counter(1, 20),
      'http_requests_total{status="200"}': counter(1_000),
    },
  ],
  ["Overloaded", { http_requests_shed_total: counter(0, 10) }],
  ["ResolveSlow", slower('http_request_duration_seconds_bucket{route="/v1/resolve",')],
  ["EventLoopSlow", slower("event_loop_delay_seconds_bucket{")],
  ["DescriptorsLow", { process_open_fds: gauge(700, 900), process_max_fds: gauge(1_000) }],
  ["WebhookBehind", { 'webhook_oldest_pending_seconds{webhook="ci"}': gauge(60, 1_000) }],
  ["WebhookEventsDropped", { 'webhook_dropped_total{webhook="ci"}': counter(0, 1) }],
  ["LogLinesLost", { log_lines_lost_total: counter(0, 1) }],
];

const shortName = (alert: string): string => alert.replace(/^Templatecenter/, "");

it("keeps each alert silent before its fault, and fires it with the labels that it shows", async () => {
  expect(new Set(FAULTS.map(([name]) => name))).toEqual(
    new Set(RULES.map(({ alert }) => shortName(alert))),
  );
  const scenarios = FAULTS.map(([name, series]) => {
    const { alert, annotations } = RULES.find((rule) => shortName(rule.alert) === name)!;
    const labels = usedLabels(JSON.stringify(annotations)).map((label) => `${label}!=""`);
    const named = Object.entries(series).map(
      ([key, values]) => [key === "up" ? key : `templatecenter_${key}`, values] as const,
    );
    const found = [
      [`absent(ALERTS{alertname="${alert}"})`, MINUTES],
      [`ALERTS{alertname="${alert}",alertstate="firing",${labels.join()}}`, 2 * MINUTES],
    ] as const;
    return { series: Object.fromEntries(named), found };
  });
  expect(await evaluate(scenarios)).toContain("SUCCESS");
});

it("has each alert with its advice in the manual", () => {
  const rows = readText("docs/reference/alerts.md")
    .split("\n")
    .filter((line) => line.startsWith("| `"))
    .map((line) => line.split(/ *\| */))
    .map(([, name, severity, , time, advice]) => [name, severity, time, advice]);
  expect(rows).toEqual(
    RULES.map((rule) => [
      `\`${shortName(rule.alert)}\``,
      rule.labels.severity,
      rule.for ?? "",
      rule.annotations.description,
    ]),
  );
});

it("advises only commands that exist", async () => {
  const shell = await openCliShell();
  onTestFinished(() => shell.close());
  const advice = RULES.map(({ annotations }) => annotations.description).join();
  for (const command of new Set(advice.match(/(?<=`templatecenter )[a-z]+(?: [a-z]+)*/g))) {
    expect((await shell.run(`${command} --help`)).out).toContain(
      `Usage: templatecenter ${command}`,
    );
  }
});

it("ships the files in the package", () => {
  expect((JSON.parse(readText("package.json")) as { files: string[] }).files).toContain(
    "monitoring",
  );
});
