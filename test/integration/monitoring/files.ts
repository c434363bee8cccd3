/** Reads the files in monitoring/, and evaluates queries with Prometheus' own tool. */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execa } from "execa";
import { parse } from "yaml";
import { withFolder } from "../../support/storage.ts";

interface Rule {
  readonly alert: string;
  readonly expr: string;
  readonly for?: string;
  readonly labels: { readonly severity: string };
  readonly annotations: { readonly summary: string; readonly description: string };
}
interface Dashboard {
  readonly panels: readonly { targets?: readonly { expr: string; legendFormat?: string }[] }[];
  readonly templating: { readonly list: readonly { type: string; query: string }[] };
}

const root = join(import.meta.dirname, "../../..");
export const readText = (path: string): string => readFileSync(join(root, path), "utf8");

const { groups } = parse(readText("monitoring/alerts.yml")) as { groups: { rules: Rule[] }[] };
export const RULES = groups.flatMap(({ rules }) => rules);

const { panels, templating } = JSON.parse(readText("monitoring/dashboard.json")) as Dashboard;
const variables = templating.list
  .filter(({ type }) => type === "query")
  .map(({ query }) => ({
    expr: query.replace(/^label_values\((.*), (\w+)\)$/, "count by ($2) ($1)"),
    legendFormat: "",
  }));
/** The dashboard's queries as Grafana sends them. */
export const QUERIES = [...panels.flatMap(({ targets = [] }) => targets), ...variables].map(
  ({ expr, legendFormat = "" }) => ({
    legendFormat,
    expr: expr
      .replaceAll("$job", "templatecenter")
      .replaceAll("$instance", ".*")
      .replaceAll("$__rate_interval", "5m"),
  }),
);

/** Returns the labels that a legend or an annotation shows. */
export const usedLabels = (text: string): string[] =>
  text.match(/(?<=\{\{ ?(?:\$labels\.)?)\w+/g) ?? [];

export interface Scenario {
  /** Values for each minute, in promtool's notation, by series. */
  readonly series: Readonly<Record<string, string>>;
  /** Queries that must have a result, with their minute: a multiple of 10. */
  readonly found: readonly (readonly [expr: string, minute: number])[];
}

/** Adds the labels that Prometheus gives to all that it scrapes. */
const scraped = (series: string): string =>
  (series.includes("{") ? series : `${series}{}`).replace(
    "{",
    '{job="templatecenter",instance="a",',
  );

/** Runs the rules over each scenario. @returns what promtool prints */
export function evaluate(scenarios: readonly Scenario[]): Promise<string> {
  const tests = scenarios.map(({ series, found }) => ({
    interval: "1m",
    input_series: Object.entries(series).map(([name, values]) => ({
      series: scraped(name),
      values,
    })),
    promql_expr_test: found.map(([expr, minute]) => ({
      expr: `group(${expr})`,
      eval_time: `${minute}m`,
      exp_samples: [{ labels: "{}", value: 1 }],
    })),
  }));
  const rule_files = [join(root, "monitoring/alerts.yml")];
  return withFolder(async (dir) => {
    const file = join(dir, "tests.json");
    writeFileSync(file, JSON.stringify({ rule_files, evaluation_interval: "10m", tests }));
    return (await execa("promtool", ["test", "rules", file])).stdout;
  });
}
