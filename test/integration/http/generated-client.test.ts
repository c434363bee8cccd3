/** A client that is generated from openapi.json compiles, for every operation. */
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { execa } from "execa";
import openapiTS, { astToString } from "openapi-typescript";
import { expect, it, onTestFinished } from "vitest";
import { apiCalls, type ApiCall } from "../../support/api-calls.ts";
import { document } from "../../support/api-document.ts";

const modules = join(import.meta.dirname, "../../../node_modules");
const cache = join(modules, ".cache");
let dir = "";

/** Returns the call as a programmer would write it. */
function generateCall({ method, url, path, query, headers, body }: ApiCall): string {
  const params = { ...(path && { path }), ...(query && { query }) };
  const options = { params, ...(headers && { headers }), ...(body !== undefined && { body }) };
  return `  shown((await client.${method}("${url}", ${JSON.stringify(options)})).error);`;
}

/** Returns the compiler's messages. */
async function compile(source: string): Promise<string> {
  await writeFile(join(dir, "client.ts"), source);
  const flags = "--ignoreConfig --strict --noEmit --skipLibCheck --module nodenext --types node";
  const options = { cwd: dir, reject: false, all: true };
  const { all } = await execa(
    join(modules, ".bin/tsc"),
    [...flags.split(" "), "client.ts"],
    options,
  );
  return String(all);
}

const HEAD = `import createClient from "openapi-fetch";
import type { paths } from "./schema.js";
const client = createClient<paths>({ baseUrl: "http://127.0.0.1:7330" });
const shown = (found: { status: unknown } | string | undefined): void => console.log(found);
`;

const calls = apiCalls("registry.example/web:1");

it("compiles every call, with numbers and booleans as such", async () => {
  await mkdir(cache, { recursive: true });
  dir = await mkdtemp(join(cache, "client-"));
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
  const types = await openapiTS(JSON.stringify(document));
  await writeFile(join(dir, "schema.d.ts"), astToString(types));
  const fields = `  const page = (await client.GET("/v1/templates", { params: {} })).data;
  shown(page?.items[0]?.replicas[0]?.node_id ?? page?.next_token);
  const health = await client.GET("/healthz", { params: { query: { verbose: true } } });
  shown(health.data?.checks?.[0]?.detail);`;
  const main = `export async function main() {\n${calls.map(generateCall).join("\n")}\n${fields}\n}\n`;
  expect(await compile(HEAD + main)).toBe("");
  const wrong = `void client.GET("/v1/templates", { params: { query: { limit: "2" } } });`;
  expect(await compile(HEAD + wrong)).toMatch(/^client\.ts.*'number'/);
});
