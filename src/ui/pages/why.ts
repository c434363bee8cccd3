import { html, type Html } from "../frame/html.ts";

export const templateWhyPage = (
  title: string,
  back: { readonly href: string; readonly name: string },
  content: Html,
): Html =>
  html`<div class="head">
      <div>
        <p class="crumb"><a href="${back.href}">${back.name}</a></p>
        <h1>${title}</h1>
      </div>
    </div>
    ${content}`;

/** Explains why one node is not ready, as a page or a dialog. */
export const nodeWhyPage = (
  title: string,
  lines: readonly string[],
  back: string,
  redo: Html,
): Html =>
  html`<section class="card confirm" id="confirm">
    <h1 id="confirm-title">${title}</h1>
    <ul>
      ${lines.map((text) => html`<li>${text}</li>`)}
    </ul>
    <div class="acts">${redo}<a class="btn" href="${back}" data-close>Back</a></div>
  </section>`;
