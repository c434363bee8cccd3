/** A client that is generated from openapi.json compiles, for every operation. */
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import openapiTS, { astToString } from "openapi-typescript";
import ts from "typescript";
import { expect, it, onTestFinished } from "vitest";
import { apiCalls, type ApiCall } from "../../support/api-calls.ts";
import { document } from "../../support/api-document.ts";

const cache = join(import.meta.dirname, "../../../node_modules/.cache");
let dir = "";

/** Returns the call as a programmer would write it. */
function generateCall({ method, url, path, query, headers, body }: ApiCall): string {
  const params = { ...(path && { path }), ...(query && { query }) };
  const options = { params, ...(headers && { headers }), ...(body !== undefined && { body }) };
  return `  shown((await client.${method}("${url}", ${JSON.stringify(options)})).error);`;
}

async function compileErrors(source: string): Promise<string[]> {
  const file = join(dir, "client.ts");
  await writeFile(file, source);
  const options: ts.CompilerOptions = {
    strict: true,
    noEmit: true,
    skipLibCheck: true,
    exactOptionalPropertyTypes: false,
    target: ts.ScriptTarget.ES2022,
    module: ts.ModuleKind.NodeNext,
    types: ["node"],
    moduleResolution: ts.ModuleResolutionKind.NodeNext,
  };
  return ts
    .getPreEmitDiagnostics(ts.createProgram([file], options))
    .map((one) => ts.flattenDiagnosticMessageText(one.messageText, "\n"));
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
  expect(await compileErrors(HEAD + main)).toEqual([]);
  const wrong = `void client.GET("/v1/templates", { params: { query: { limit: "2" } } });`;
  expect(await compileErrors(HEAD + wrong)).toEqual([expect.stringContaining("'number'")]);
});
