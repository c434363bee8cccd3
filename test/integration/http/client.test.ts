/** The sample calls, which test generated clients, cover openapi.json. */
import { expect, it } from "vitest";
import { apiCalls } from "../../support/api-calls.ts";
import { document } from "../../support/api-document.ts";

const calls = apiCalls("registry.example/web:1");

it("has a call of every operation", () => {
  const used = new Set(calls.map(({ method, url }) => `${method} ${url}`));
  const known = Object.entries(document.paths).flatMap(([url, methods]) =>
    Object.keys(methods).map((method) => `${method.toUpperCase()} ${url}`),
  );
  expect([...used].sort()).toEqual(known.sort());
});
