import { readFileSync } from "node:fs";
import { describe, expect, it } from "vitest";
import { openApiDocument } from "../../../../../src/daemon/http/v1/openapi.ts";
import { ROUTES } from "../../../../../src/daemon/http/v1/all.ts";
import { httpFixture } from "../../../../support/http-app.ts";

interface Operation {
  operationId: string;
  parameters?: { name: string; in: string; required?: boolean }[];
  requestBody?: { content: Record<string, { schema: unknown }> };
  responses: Record<string, { description: string }>;
}

const { version } = JSON.parse(
  readFileSync(new URL("../../../../../package.json", import.meta.url), "utf8"),
) as { version: string };
const document = JSON.parse(JSON.stringify(openApiDocument(version))) as {
  openapi: string;
  info: { title: string; version: string };
  paths: Record<string, Record<string, Operation>>;
  components: { schemas: Record<string, unknown> };
};
const operations = Object.entries(document.paths).flatMap(([path, methods]) =>
  Object.entries(methods).map(([method, operation]) => ({ path, method, operation })),
);

function* references(value: unknown): Generator<string> {
  if (typeof value !== "object" || value === null) return;
  for (const [key, member] of Object.entries(value)) {
    if (key === "$ref" && typeof member === "string") yield member;
    else yield* references(member);
  }
}

describe("openapi.json", () => {
  it("is OpenAPI 3.1 with exactly the routes of the table", () => {
    expect(document.openapi).toBe("3.1.0");
    const described = operations.map(({ method, path }) => `${method} ${path}`).sort();
    expect(described).toEqual(ROUTES.map(({ spec }) => `${spec.method} ${spec.path}`).sort());
  });

  it("describes each path parameter, each response, and problems", () => {
    for (const { path, operation } of operations) {
      const named = [...path.matchAll(/\{(\w+)\}/g)].map((match) => match[1]);
      const given = (operation.parameters ?? []).filter((one) => one.in === "path");
      expect(given.map((one) => [one.name, one.required])).toEqual(named.map((n) => [n, true]));
      expect(Object.keys(operation.responses)).toContain("default");
      for (const response of Object.values(operation.responses)) {
        expect(response.description).not.toBe("");
      }
    }
    const ids = operations.map(({ operation }) => operation.operationId);
    expect(new Set(ids).size).toBe(ids.length);
  });

  it("refers only to schemas that it has", () => {
    const names = new Set(Object.keys(document.components.schemas));
    const refs = [...references(document)];
    expect(refs.length).toBeGreaterThan(20);
    for (const ref of refs) expect(names).toContain(ref.replace("#/components/schemas/", ""));
  });

  it("has a handler behind every operation", async () => {
    const { app } = httpFixture();
    for (const { path, method } of operations) {
      const url = `http://localhost${path.replace("{id}", "none")}`;
      const response = await app.fetch(new Request(url, { method: method.toUpperCase() }));
      const body = response.headers.get("content-type")?.includes("json")
        ? ((await response.json()) as { code?: string })
        : {};
      await response.body?.cancel().catch(() => undefined);
      expect([path, body.code]).not.toEqual([path, "not_found"]);
      expect([path, body.code]).not.toEqual([path, "method_not_allowed"]);
      expect([path, response.status >= 500]).toEqual([path, false]);
    }
  });
});
