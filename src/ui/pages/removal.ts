import {
  contentsNames,
  contentsSummary,
  hasContents,
  onlyCopyName,
  type NodeContents,
  type OnlyCopy,
} from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";

type Contents = Pick<NodeContents, "sandboxes" | "volumes">;

const MAX_LISTED = 50;

const resourcePath = ({ kind, template_id }: OnlyCopy): string =>
  `/ui/${kind}s/${encodeURIComponent(template_id)}`;

const copyList = (nodeId: string, copies: readonly OnlyCopy[]): Html =>
  copies.length === 0
    ? nothing
    : html`<p class="err">Only ${nodeId} has these, and they cannot be made again:</p>
        <ul>
          ${join(
            copies.map(
              (one) => html`<li><a href="${resourcePath(one)}">${onlyCopyName(one)}</a></li>`,
            ),
          )}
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

/** Lists data that is lost with the node. The visitor must agree before the form can be sent. */
export const lossFields = (
  nodeId: string,
  copies: readonly OnlyCopy[],
  contents: Contents,
): Html =>
  copies.length === 0 && !hasContents(contents)
    ? nothing
    : html`${contentsList(nodeId, contents)}${copyList(nodeId, copies)}
        <div class="pick">
          <input type="checkbox" name="accept_data_loss" id="accept-loss" value="on" required />
          <label for="accept-loss">The cluster may lose them</label>
        </div>`;
