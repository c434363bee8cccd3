/** Lists what is lost with a node that is removed. */
import {
  contentsNames,
  contentsSummary,
  hasContents,
  onlyCopyName,
  type Loss,
  type NodeContents,
} from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";

type Contents = Pick<NodeContents, "sandboxes" | "volumes">;

const MAX_LISTED = 50;

function copyItem(copy: Loss): Html {
  if (copy.item !== undefined) return html`<li>${onlyCopyName(copy)}</li>`;
  const path = `/ui/${copy.kind}s/${encodeURIComponent(copy.id)}`;
  return html`<li><a href="${path}">${onlyCopyName(copy)}</a></li>`;
}

const copyList = (nodeId: string, copies: readonly Loss[]): Html =>
  copies.length === 0
    ? nothing
    : html`<p class="err">Only ${nodeId} has these, and they cannot be made again:</p>
        <ul>
          ${join(copies.map(copyItem))}
        </ul>`;

function contentsList(nodeId: string, contents: Contents): Html {
  if (!hasContents(contents)) return nothing;
  const names = contentsNames(contents);
  const more = names.length > MAX_LISTED ? [`and ${names.length - MAX_LISTED} more`] : [];
  return html`<p class="err">${nodeId} has ${contentsSummary(contents)}:</p>
    <ul>
      ${join([...names.slice(0, MAX_LISTED), ...more].map((name) => html`<li>${name}</li>`))}
    </ul>`;
}

/** Lists data that is lost with the node. */
export const lossList = (nodeId: string, copies: readonly Loss[], contents: Contents): Html =>
  join([contentsList(nodeId, contents), copyList(nodeId, copies)]);
