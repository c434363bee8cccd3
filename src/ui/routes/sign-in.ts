/**
 * Sign-in with an API token, for daemons that need one. The browser never stores the token, only a
 * random secret in a cookie that scripts can't read and other sites can't make it send.
 */
import type { Hono } from "hono";
import { AppError, isAppError } from "../../domain/index.ts";
import type { SignIns } from "../../domain/index.ts";
import { readNext, signInUrl, type Access } from "../frame/access.ts";
import { pagePath } from "./addresses.ts";
import { readValues } from "./form-requests.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { signInPage } from "../pages/sign-in.ts";
import { readSecret, signIn, signOut } from "./sign-in-cookie.ts";

/**
 * Identifies the visitor by the page's cookie, or as the listener has done (unix socket, bearer
 * token).
 */
export function findAccess(c: UiContext, nodeId: string, signIns: SignIns): Access {
  const { required } = signIns;
  if (!required) return { required };
  const secret = readSecret(c, nodeId);
  const session = secret === "" ? undefined : signIns.findCaller(secret);
  return {
    required,
    caller: session ?? c.get("caller"),
    name: session?.actor.replace(/^token:/, ""),
    hasEnded: secret !== "" && session === undefined,
  };
}

/** These concern only the visitor's own browser. */
const OPEN_PATHS = new Set(["/ui/settings", "/ui/sign-in", "/ui/sign-out"]);

/**
 * Leads a visitor without a role to the sign-in. What each role may do is for the API to decide.
 * @throws AppError unauthorized for forms, and for requests of scripts
 */
export function turnAway(c: UiContext, access: Access): Response | undefined {
  if (!access.required || access.caller?.role !== undefined || OPEN_PATHS.has(c.req.path))
    return undefined;
  if (c.req.method === "GET" && /\btext\/html\b/.test(c.req.header("accept") ?? ""))
    return c.redirect(signInUrl(pagePath(c)), 303);
  throw new AppError(
    "unauthorized",
    access.hasEnded ? "your session has ended" : "this needs a token: sign in first",
  );
}

export function registerSignIn(app: Hono<UiEnv>, ui: Ui): void {
  const show = (c: UiContext, next: string, error?: AppError) =>
    ui.show(
      c,
      {
        title: error === undefined ? "Sign in" : "Not signed in",
        tone: error === undefined ? "idle" : "bad",
        section: "help",
        isStatic: true,
        body: signInPage(ui.pageContext(c), next, error),
      },
      error?.row.status,
    );
  app.get("/sign-in", (c) => show(c, readNext(c.req.query("next"))));
  app.post("/sign-in", async (c) => {
    const form = await readValues(c);
    const next = readNext(form["next"]);
    try {
      c.set("actor", `token:${signIn(ui, c, form["api_token"] ?? "").name}`);
      return c.redirect(next, 303);
    } catch (error) {
      if (
        !isAppError(error) ||
        !["unauthorized", "project_suspended", "too_many_requests"].includes(error.code)
      ) {
        throw error;
      }
      // Set for the audit row, because the request was refused although the response is a page.
      c.set("failure", error);
      return show(c, next, error);
    }
  });
  app.post("/sign-out", async (c) => {
    await readValues(c);
    signOut(ui, c);
    return c.redirect("/ui/sign-in", 303);
  });
}
