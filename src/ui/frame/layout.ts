import { html, join, nothing, type Html } from "./html.ts";
import { icon, sprite } from "./icons.ts";
import type { Settings } from "./session.ts";
import { navigation, type Section } from "./navigation.ts";
import { type Access, signInUrl } from "./access.ts";
import type { Assets } from "./assets.ts";
import type { Visitor } from "./visitor.ts";
import type { Tone } from "./status.ts";

/** Information about the request that every page needs. */
export interface PageContext {
  readonly nodeId: string;
  readonly version: string;
  readonly now: number;
  readonly token: string;
  /** Returns a new Idempotency-Key for each form. */
  readonly submissionKey: () => string;
  readonly settings: Settings;
  readonly access: Access;
  readonly visitor: Visitor;
  /** Requested address with its query. */
  readonly here: string;
  /** Address of each script and style. */
  readonly assetUrls: Readonly<Record<keyof Assets, string>>;
}

export interface PageView {
  readonly title: string;
  readonly tone: Tone;
  readonly section: Section | "help";
  /** Address of the same resource in the API. */
  readonly jsonUrl?: string;
  readonly command?: string;
  /** The page is never rendered again, such as a form, which asks about the state that it shows. */
  readonly isStatic?: boolean;
  /** Without script, a page with running work reloads itself. */
  readonly refresh?: boolean;
  /** Scripts and styles that only this page needs, in the order of their use. */
  readonly extras?: readonly (keyof Assets)[];
  readonly body: Html;
}

/** Empty if the daemon needs no token. */
function sessionLink({ access, here }: PageContext): Html {
  if (!access.required || (access.name === undefined && access.caller?.role !== undefined))
    return nothing;
  return access.name === undefined
    ? html`<a class="me" href="${signInUrl(here)}" title="Pages need a token">Sign in</a>`
    : html`<a class="me" id="session" href="/ui/sign-in" title="You are signed in as ${access.name}"
        >Sign out</a
      >`;
}

/** A customer works in a project, and an operator at a node. */
const place = ({ access: { caller }, nodeId }: PageContext): Html =>
  caller?.project === undefined
    ? html`<a
        class="me host"
        href="/ui/nodes/${nodeId}"
        title="This page is served by node ${nodeId}"
        >${nodeId}</a
      >`
    : html`<a class="me host" href="/ui/" title="Your project">${caller.project}</a>`;

const header = (page: PageContext): Html =>
  html`<header class="top">
    <div class="in">
      <a class="brand" href="/ui/">${icon("mark")}<b>templatecenter</b></a>
      <button type="button" class="btn small menu" popovertarget="menu">Menu</button>
      ${place(page)} ${sessionLink(page)}
      <button type="button" class="live" id="live" hidden aria-pressed="false">Connecting</button>
      <noscript><a class="live" href="${page.here}">Refresh</a></noscript>
    </div>
  </header>`;

/** The page serves the JSON itself, because the API does not know the page's sessions. */
const jsonPath = (here: string): string => `${here}${here.includes("?") ? "&" : "?"}format=json`;

const footer = (view: PageView, page: PageContext): Html =>
  html`<footer class="foot">
    <div class="in">
      <span>templatecenter ${page.version} on ${page.nodeId}</span>
      ${view.jsonUrl === undefined ? nothing : html`<a href="${jsonPath(page.here)}">JSON</a>`}
      ${view.command === undefined ? nothing : html`<code>$ ${view.command}</code>`}
      <span class="push"></span><a href="/ui/help" data-key="h">Settings and help</a>
    </div>
  </footer>`;

/** The part that a live update replaces. */
export const main = (view: PageView, page: PageContext): Html =>
  html`<main
    id="main"
    tabindex="-1"
    data-title="${view.title} · templatecenter"
    data-tone="${view.tone}"
    data-assets="${listAssets(view, page).join(" ")}"
    ${view.isStatic === true ? nothing : html`data-live`}
  >
    ${view.body}
  </main>`;

const listAssets = ({ extras = [] }: PageView, { assetUrls }: PageContext): string[] =>
  (["style", "script", ...extras] as const).map((name) => assetUrls[name]);

const extra = (url: string): Html =>
  url.endsWith(".css")
    ? html`<link rel="stylesheet" href="${url}" />`
    : html`<script src="${url}" defer></script>`;

/** The complete document. @param notice tells of the visitor's last action */
export const layout = (view: PageView, page: PageContext, notice?: string): Html =>
  html`<!doctype html>
    <html lang="en" data-theme="${page.settings.theme}" data-density="${page.settings.density}">
      <head>
        <meta charset="utf-8" />
        <meta name="viewport" content="width=device-width, initial-scale=1" />
        <meta name="color-scheme" content="light dark" />
        <meta
          name="htmx-config"
          content='{"extensions":"tc","includeIndicatorCSS":false,"history":"reload","defaultTimeout":0}'
        />
        <title>${view.title} · templatecenter</title>
        <link rel="icon" href="/ui/icon/${view.tone}.svg" type="image/svg+xml" />
        ${join(listAssets(view, page).map(extra))}
        ${
          view.refresh === true
            ? html`<noscript><meta http-equiv="refresh" content="5" /></noscript>`
            : nothing
        }
      </head>
      <body
        data-now="${page.now}"
        data-shortcuts="${page.settings.shortcuts}"
        hx-headers:inherited='{"X-CSRF-Token":"${page.token}"}'
        ${page.visitor.caller.role === undefined ? nothing : html`data-admitted`}
      >
        ${sprite}<a class="skip" href="#main">Skip to content</a>
        ${header(page)}${navigation(view.section, page.visitor)}${main(view, page)}${footer(view, page)}
        ${notice && html`<p class="notice" id="notice" role="status">${notice}</p>`}
        <dialog id="dialog" aria-labelledby="confirm-title"></dialog>
        <p class="vh" id="announce" role="status"></p>
        <p class="offline" id="offline" role="status" hidden></p>
      </body>
    </html>`;

/** Hidden fields of every form that changes something. */
export const formFields = (page: PageContext): Html =>
  html`<input type="hidden" name="csrf_token" value="${page.token}" /><input
      type="hidden"
      name="idempotency_key"
      value="${page.submissionKey()}"
    />`;
