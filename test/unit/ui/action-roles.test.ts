/** Tests that every form of the page says which role it needs. */
import { expect, test } from "vitest";
import { ACTION_ROLES, actionRole, roleSheet } from "../../../src/ui/routes/action-roles.ts";
import { createUiApp } from "../../support/ui-site.ts";

test("every form of the page has a role", () => {
  const forms = createUiApp()
    .app.routes.filter(({ method }) => method === "POST")
    .map(({ path }) => path.replace(/^\/ui/, ""));
  expect(forms.length).toBeGreaterThan(20);
  expect([...new Set(forms)].filter((path) => ACTION_ROLES[path] === undefined)).toEqual([]);
  expect(actionRole("POST", "/ui/sandboxes/sb-1/pause")).toBe("use");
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
  expect(of('[href^="/ui/templates/"][href$="/delete"]')).toEqual(["read", "use"]);
  expect(of('[href^="/ui/sandboxes/"][href$="/delete"]')).toEqual(["read"]);
  expect(of('[href^="/ui/tokens"]')).toEqual(["read", "use", "write"]);
  expect(of('[href^="/ui/templates"]')).toEqual([]);
});
