import { expect, it } from "vitest";
import { SERVED_ROUTES } from "../support/served-routes.ts";
import { MODELLED_ROUTES, OPERATIONS } from "./operations/all.ts";

/** Routes whose method suggests a change, and why the model does without them. */
const NOT_MODELLED = {
  "they only read": [
    "POST /v1/resolve",
    "POST /v1/images/inspect",
    "POST /v1/images/check-login",
    "POST /v1/templates/{id}/render",
    "POST /cube/sandbox/preview",
  ],

  "it changes only an S3 bucket, which test:bucket has": ["DELETE /v1/bucket/clusters/{id}"],
};
const listed = [...MODELLED_ROUTES, ...Object.values(NOT_MODELLED).flat()];

const HOW_TO_ADD = `A route that changes state needs an operation in test/model/operations, which says when the
request is refused and what it changes; see docs/internals/random-tests.md. Routes without an operation`;

it("has an operation for every route that changes state", () => {
  const changing = SERVED_ROUTES.filter((route) => !route.startsWith("GET "));
  expect(
    changing.filter((route) => !listed.includes(route)),
    HOW_TO_ADD,
  ).toEqual([]);
});

it("names no route that is gone", () => {
  expect(listed.filter((route) => !SERVED_ROUTES.includes(route))).toEqual([]);
});

it("can draw every operation, and find it again by its name", () => {
  expect(OPERATIONS.filter(({ weight }) => weight < 1)).toEqual([]);
  expect(new Set(OPERATIONS.map(({ name }) => name)).size).toBe(OPERATIONS.length);
});
