/** What must agree between the chart and the rest of the project. test/kubernetes runs the chart. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Ajv } from "ajv";
import { expect, test } from "vitest";
import { parse } from "yaml";

const read = (path: string) => readFileSync(join(import.meta.dirname, "../..", path), "utf8");
const readChart = (path: string) => read(`deploy/helm/templatecenter/${path}`);
const values = parse(readChart("values.yaml")) as object;
const page = read("docs/operate/kubernetes.md");

test("the chart and the page's image have the package's version", () => {
  const { version } = JSON.parse(read("package.json")) as { version: string };
  expect(parse(readChart("Chart.yaml"))).toMatchObject({ version, appVersion: version });
  expect(new Set(page.match(/(?<=example\.com\/templatecenter:)\S+/g))).toEqual(new Set([version]));
});

test("the default values fit the chart's schema", () => {
  const validate = new Ajv({ strict: false }).compile(JSON.parse(readChart("values.schema.json")));
  validate(values);
  expect(validate.errors).toBeNull();
});

test("the page names every value", () => {
  expect(Object.keys(values).filter((key) => !page.includes(`\`${key}\``))).toEqual([]);
});
