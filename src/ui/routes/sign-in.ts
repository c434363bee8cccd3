/**
 * Sign-in with an API token, for daemons that need one. The browser never stores the token, only a
 * random secret in a cookie that scripts can't read and other sites can't make it send.
 */
import type { Hono } from "hono";
import { AppError, isAppError, reaches } from "../../domain/index.ts";
import type { SignIns } from "../../domain/index.ts";
import { readNext, signInUrl, type Access } from "../frame/access.ts";
import { actionRole, readingRole } from "./action-roles.ts";
import { pagePath } from "./addresses.ts";
import { readForm } from "./actions.ts";
import type { Ui, UiContext, UiEnv } from "./context.ts";
import { signInPage } from "../pages/sign-in.ts";
import { readSecret, signIn, signOut } from "./sign-in-cookie.ts";

/**
 * Identifies the visitor by the page's cookie, or as the listener has done (unix socket, bearer
 * token).
 */
export function findAccess(c: UiContext, nodeId: string, signIns: SignIns): Access {
  const { required } = signIns;
  if (!required) return { required, mayChange: true };
  const secret = readSecret(c, nodeId);
  const session = secret === "" ? undefined : signIns.findCaller(secret);
  const caller = session ?? c.get("caller");
  const name = session?.actor.replace(/^token:/, "");
  const need = actionRole(c.req.method, new URL(c.req.url).pathname);
  const mayChange = need === "open" || reaches(caller?.role, need);
  return {
    required,
    mayChange,
    caller,
    ...(name === undefined ? {} : { name }),
    ...(mayChange || caller?.role === undefined
      ? {}
      : {
          denial: `This needs the role ${need}, and ${name ?? caller.actor} has the role ${caller.role}.`,
        }),
  };
}

const isRead = (c: UiContext): boolean => ["GET", "HEAD", "OPTIONS"].includes(c.req.method);

/**
 * @throws AppError unauthorized for a visitor who is not signed in, forbidden for an insufficient
 *   role
 */
export function assertMayChange(c: UiContext, access: Access): void {
  if (access.mayChange || isRead(c)) return;
  if (access.denial !== undefined) throw new AppError("forbidden", access.denial);
  throw new AppError("unauthorized", "changes need a token: sign in, then send the form again");
}

/**
 * Returns a redirect to the sign-in for visitors who may not read the page.
 * @throws AppError unauthorized for requests of scripts, forbidden for an insufficient role
 */
export function turnAway(c: UiContext, access: Access): Response | undefined {
  const { pathname } = new URL(c.req.url);
  const isOpen = actionRole(c.req.method, pathname) === "open";
  if (!access.required || !isRead(c) || isOpen) return undefined;
  const need = readingRole(pathname);
  if (reaches(access.caller?.role, need)) return undefined;
  if (access.name !== undefined) {
    throw new AppError("forbidden", `this page needs the role ${need}`);
  }
  if (/\btext\/html\b/.test(c.req.header("accept") ?? "") && pathname !== "/ui/stream") {
    return c.redirect(signInUrl(pagePath(c)), 303);
  }
  throw new AppError("unauthorized", "reading needs a token: sign in first");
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
      error === undefined
        ? 200
        : error.code === "unauthorized"
          ? 401
          : error.code === "project_suspended"
            ? 403
            : 429,
    );
  app.get("/sign-in", (c) => show(c, readNext(c.req.query("next"))));
  app.post("/sign-in", async (c) => {
    const form = await readForm(c);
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
    await readForm(c);
    signOut(ui, c);
    return c.redirect("/ui/sign-in", 303);
  });
}
