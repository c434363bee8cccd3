// Writes the generated files: openapi.json, the client's types, the example configuration, and most
// pages of docs/reference. `--check` changes nothing and exits with 1 when a file is outdated.
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { apiTypes, interactiveRoutes } from "./docs/api-types.mjs";
import { commandsPage } from "./docs/commands.mjs";
import { formatJson } from "./docs/format-json.mjs";
import { differencesPage } from "./docs/docker-differences.mjs";
import { limitsPage } from "./docs/limits.mjs";
import { load } from "./docs/page.mjs";
import { alertsPage, apiPage, configurationPage, errorsPage, statesPage } from "./docs/tables.mjs";

const root = dirname(dirname(fileURLToPath(import.meta.url)));

const { version } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
const { openApiDocument } = await load("daemon/http/v1/openapi.ts");
const domain = await load("domain/index.ts");
const metrics = await load("daemon/host/metrics.ts");
const httpMetrics = await load("daemon/http/middleware/metrics.ts");
const { exampleConfig } = await load("daemon/host/config.ts");

function metricsRegistry() {
  const all = metrics.createMetrics(version, process.version);
  all.watch({});
  httpMetrics.createHttpMetrics(all.registry, () => 0);
  return all.registry;
}

const api = openApiDocument(version);
const alerts = readFileSync(join(root, "monitoring/alerts.yml"), "utf8");
const files = {
  "openapi.json": `${formatJson(api)}\n`,
  "src/client/api/schema.ts": apiTypes(api, Object.keys(domain.ERRORS)),
  "src/client/api/interactive-routes.ts": interactiveRoutes(api),
  "systemd/config.toml": exampleConfig(),
  "docs/reference/alerts.md": alertsPage(alerts),
  "docs/reference/api.md": apiPage(api),
  "docs/reference/commands.md": await commandsPage(version),
  "docs/reference/configuration.md": configurationPage(exampleConfig()),
  "docs/reference/docker-differences.md": await differencesPage(),
  "docs/reference/errors.md": errorsPage(domain.ERRORS),
  "docs/reference/limits.md": limitsPage(domain),
  "docs/reference/metrics.md": metrics.metricsPage(metricsRegistry()),
  "docs/reference/states.md": statesPage(domain),
};
const check = process.argv.includes("--check");
let differs = false;
for (const [name, text] of Object.entries(files)) {
  const path = join(root, name);
  const same = existsSync(path) && readFileSync(path, "utf8") === text;
  if (same) continue;
  differs = true;
  if (check) {
    console.error(`error: ${name} differs from the code`);
    continue;
  }
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, text);
  console.log(`wrote ${name}`);
}
if (check && differs) {
  console.error("hint: npm run docs");
  process.exit(1);
}
