/** Renders the chart with the latest release's values, and compares what an upgrade must not change. */
import assert from "node:assert/strict";
import { parseAllDocuments } from "yaml";
import { LATEST_RELEASE, fixturePath, readReleased } from "../../support/released.ts";
import { CHART, done, helm } from "../commands.ts";

interface Rendered {
  kind: string;
  metadata: { name: string };
  data?: object;
  spec?: { ports?: { name: string; port: number }[] };
}

/** Lists an object's fields, ports and keys, as `KIND NAME FIELD` with the value. */
function listFields({ kind, metadata, data = {}, spec = {} }: Rendered): [string, unknown][] {
  const fields: Record<string, unknown> = { clusterIP: "", ...spec };
  for (const { name, port } of spec.ports ?? []) fields[name] = port;
  for (const key of Object.keys(data)) fields[key] = true;
  return Object.entries(fields).map(([key, value]) => [`${kind} ${metadata.name} ${key}`, value]);
}

export async function checkReleasedCharts(): Promise<void> {
  const image = { repository: "registry.example.com/templatecenter" };
  const values = `--values=${fixturePath(LATEST_RELEASE, "chart/values.yaml")}`;
  const text = await helm(["template", "shop", CHART, values], { image });
  const now = new Map(parseAllDocuments(text).flatMap((one) => listFields(one.toJS() as Rendered)));
  for (const [key, value] of Object.entries(readReleased(LATEST_RELEASE, "chart/fixed") as object))
    assert.deepEqual(now.get(key), value, `${key} differs from ${LATEST_RELEASE}`);
  done("the names, ports and immutable fields are those of the released chart");
}
