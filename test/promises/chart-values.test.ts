/** Values for the latest release's chart keep working. test/kubernetes also renders the chart with them. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Ajv } from "ajv";
import { describe, expect, it } from "vitest";
import { parse } from "yaml";
import type { Row } from "../support/daemon.ts";
import { LATEST_RELEASE, fixturePath } from "../support/released.ts";
import { SchemaChange, type Schema } from "./schema-change.ts";

function readChart(dir: string) {
  const read = (name: string): unknown => parse(readFileSync(join(dir, name), "utf8"));
  const schema = read("values.schema.json") as Schema & { definitions: Record<string, Schema> };
  return {
    values: read("values.yaml") as Row,
    schema,
    components: { schemas: schema.definitions },
  };
}

const now = readChart(join(import.meta.dirname, "../../deploy/helm/templatecenter"));

describe("the chart of the latest release", () => {
  const then = readChart(fixturePath(LATEST_RELEASE, "chart"));

  it("has every value and choice of the release, and no new requirements", () => {
    const schemas = new SchemaChange(then, now);
    expect(schemas.request(then.schema, now.schema, "values")).toEqual([]);
  });

  it("accepts the release's defaults, which `helm upgrade --reuse-values` keeps", () => {
    const validate = new Ajv({ strict: false }).compile(now.schema);
    validate(then.values);
    expect(validate.errors).toBeNull();
  });

  it("keeps the defaults of storage, because a StatefulSet's claims cannot change", () => {
    expect(now.values).toMatchObject({ storage: then.values["storage"] });
  });
});
