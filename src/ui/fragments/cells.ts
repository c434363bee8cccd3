/** Cells of the tables whose rows take one line. */
import { html, join, nothing, type Html } from "../frame/html.ts";
import { icon, type IconName } from "../frame/icons.ts";
import { type Labels, labelPath, userLabels } from "../models/labels.ts";
import { selectBox } from "../frame/bits.ts";

/** Takes the width that its table can spare, and cuts the rest. The tooltip has the whole text. */
export const fitted = (text: string, content: Html | string = text): Html =>
  text === "" ? nothing : html`<div class="fit" title="${text}"><div>${content}</div></div>`;

export const linkCell = (href: string, text: string): Html =>
  html`<td>${fitted(text, html`<a href="${href}">${text}</a>`)}</td>`;

interface RowName {
  readonly href: string;
  readonly name: string;
  /** Shown in the tooltip. */
  readonly id?: string;
  /** Absent if the row cannot be selected. */
  readonly selectionId?: string | undefined;
}

export function nameCell({ href, name, id = name, selectionId }: RowName): Html {
  const link = html`<a class="row" href="${href}">${name}</a>`;
  const box = selectionId === undefined ? nothing : selectBox(selectionId, name);
  return html`<th scope="row">${box}${fitted(id === name ? name : `${name} (${id})`, link)}</th>`;
}

export interface Note {
  readonly text: string;
  /** Shown in place of the text, which is then only in the tooltip. */
  readonly content?: Html;
  readonly tone?: "bad" | "warn";
}

/** Blank texts and undefined are left out. */
export type Notes = readonly (Note | string | undefined)[];

/** Put the most important note first, because the last ones may be cut. */
export function notesCell(given: Notes): Html {
  const notes = given
    .map((note): Note => (typeof note === "object" ? note : { text: note ?? "" }))
    .filter(({ text }) => text !== "");
  const spans = notes.map(
    ({ text, content, tone }, at) =>
      html`${at > 0 ? " · " : ""}<span${tone && html` class="${tone}"`}>${content ?? text}</span>`,
  );
  const whole = notes.map(({ text }) => text).join("\n");
  return html`<td class="notes">${fitted(whole, join(spans))}</td>`;
}

export const failureNote = (text = ""): Note => ({ text, tone: "bad" });

/** Names of several projects may be equal. */
export const ownerNote = ({ project }: { readonly project?: string | undefined }) =>
  project && `project ${project}`;

export const forkNote = (href: string, name: string): Note => ({
  text: `fork of ${name}`,
  content: html`fork of <a href="${href}">${name}</a>`,
});

const MAX_LABELS = 3;

/** Each of a user's labels links to all templates or sandboxes that have it. */
export function labelNotes(list: "templates" | "sandboxes", labels: Labels): Notes {
  const all = Object.entries(userLabels(labels));
  const notes = all.slice(0, MAX_LABELS).map(([key, value]) => ({
    text: `${key}=${value}`,
    content: html`<a href="${labelPath(list, key, value)}">${key}=${value}</a>`,
  }));
  return all.length > MAX_LABELS ? [...notes, `+${all.length - MAX_LABELS}`] : notes;
}

/** The content of a button in a row: an icon on wide screens, and the text on a phone. */
export const iconLabel = (name: IconName, text: string): Html =>
  html`<span class="ic" title="${text}">${icon(name)}<span>${text}</span></span>`;
