import { expect, it } from "vitest";
import { createProjectServices } from "../../../../../src/daemon/http/scope/project-services.ts";
import { createFakeService } from "../../../../support/fake-http-service.ts";
import { FOREIGN_ROUTES } from "../../../../support/foreign-routes.ts";
import { SERVED_ROUTES } from "../../../../support/served-routes.ts";

const HOW_TO_ADD = `Each route needs a row in test/support/foreign-routes.ts, which says what a token of one project
gets when it asks for another project's objects:
  "POST /v1/sandboxes/{id}/example": hidden(json({ a: "valid body" })),   as if it did not exist
  "GET /v1/examples": filtered(),                                         succeeds, without them
  "POST /v1/cluster/example": refused(),                                  403: for operators only
A project's token gets 403 from every service method that src/daemon/http/scope/ does not offer: add
yours there if projects need it. test/e2e/projects.test.ts sends the rows. Routes without a row`;

it("has a row for every route of every dialect", () => {
  const missing = SERVED_ROUTES.filter((route) => !Object.hasOwn(FOREIGN_ROUTES, route));
  expect(missing, HOW_TO_ADD).toEqual([]);
});

it("has no row for a route that is gone", () => {
  expect(Object.keys(FOREIGN_ROUTES).filter((route) => !SERVED_ROUTES.includes(route))).toEqual([]);
});

it("refuses a project every service and method that nobody has scoped", () => {
  const { services } = createFakeService();
  const later = { invoices: { list: () => [] }, tags: { ...services.tags, dump: () => [] } };
  const view = createProjectServices({ ...services, ...later }, "acme") as unknown as typeof later;
  expect(() => view.invoices.list()).toThrow(/belongs to the project acme/);
  expect(() => view.tags.dump()).toThrow(/belongs to the project acme/);
});
