/** Tests that every route and every form of the page says which role it needs. */
import { expect, test } from "vitest";
import { CUBE_ROUTES } from "../../../../../src/daemon/http/cube/cube.ts";
import { E2B_ROUTES } from "../../../../../src/daemon/http/e2b/e2b.ts";
import {
  CUBE_ROLES,
  E2B_ROLES,
  LEAST_ROLES,
} from "../../../../../src/daemon/http/middleware/least-roles.ts";
import { ROUTES } from "../../../../../src/daemon/http/v1/all.ts";
import { ACTION_ROLES, actionRole, roleSheet } from "../../../../../src/ui/frame/action-roles.ts";
import { createUiApp } from "../../../../support/ui-site.ts";

/** Routes without a place in the API's table. */
const OTHERS = ["GET /"];

test("every route has a least role, and no role is left of a route that is gone", () => {
  const routes = ROUTES.map(({ spec }) => `${spec.method.toUpperCase()} ${spec.path}`);
  expect(Object.keys(LEAST_ROLES).sort()).toEqual([...routes, ...OTHERS].sort());
});

test("every route of E2B's API has a least role, which a change needs as well", () => {
  expect(Object.keys(E2B_ROLES).sort()).toEqual(E2B_ROUTES.map(({ name }) => name).sort());
  for (const [name, role] of Object.entries(E2B_ROLES)) {
    if (!name.startsWith("GET ")) expect([name, role === "read"]).toEqual([name, false]);
  }
});

test("every route of CubeMaster's API has a least role, which a change needs as well", () => {
  expect(Object.keys(CUBE_ROLES).sort()).toEqual(CUBE_ROUTES.map(({ name }) => name).sort());
  const changes = Object.entries(CUBE_ROLES).filter(([name]) => !name.startsWith("GET "));
  const reading = changes.filter(([, role]) => role === "read" || role === "open");
  expect(reading).toEqual([["POST /cube/sandbox/preview", "read"]]);
});

test("reading needs the role read, unless it shows more, and a change needs at least use", () => {
  for (const { spec } of ROUTES) {
    const need = LEAST_ROLES[`${spec.method.toUpperCase()} ${spec.path}`];
    const isRead = spec.method === "get" || spec.reads === true;
    if (!isRead)
      expect([spec.path, ["read", "open"].includes(need ?? "")]).toEqual([spec.path, false]);
  }
});

test("every form of the page has a role", () => {
  const forms = createUiApp()
    .app.routes.filter(({ method }) => method === "POST")
    .map(({ path }) => path.replace(/^\/ui/, ""));
  expect(forms.length).toBeGreaterThan(20);
  expect([...new Set(forms)].filter((path) => ACTION_ROLES[path] === undefined)).toEqual([]);
  expect(actionRole("POST", "/ui/templates/tpl-1/unheard-of")).toBe("admin");
});

test("links to what a role may not do are hidden from it", () => {
  const rules = roleSheet().trim().split("\n");
  const hides = (role: string, selector: string) =>
    rules.some((rule) => {
      const [bodies = "", links = ""] = rule.split(" a:is");
      return bodies.includes(`[data-role="${role}"]`) && links.includes(selector);
    });
  const roles = ["read", "use", "write", "admin"];
  const of = (selector: string) => roles.filter((role) => hides(role, selector));
  expect(of('[href$="/run"]')).toEqual(["read"]);
  expect(of('[href$="/delete"]')).toEqual(["read", "use"]);
  expect(of('[href^="/ui/tokens"]')).toEqual(["read", "use", "write"]);
  expect(of('[href^="/ui/templates"]')).toEqual([]);
});
