import { onlyCopyName, type OnlyCopy } from "../../domain/index.ts";
import { html, join, nothing, type Html } from "../frame/html.ts";

const resourcePath = ({ kind, template_id }: OnlyCopy): string =>
  `/ui/${kind}s/${encodeURIComponent(template_id)}`;

/** Lists data that is lost with the node. The visitor must agree before the form can be sent. */
export const lossFields = (nodeId: string, copies: readonly OnlyCopy[]): Html =>
  copies.length === 0
    ? nothing
    : html`<p class="err">Only ${nodeId} has these, and they cannot be made again:</p>
        <ul>
          ${join(
            copies.map(
              (one) => html`<li><a href="${resourcePath(one)}">${onlyCopyName(one)}</a></li>`,
            ),
          )}
        </ul>
        <div class="pick">
          <input type="checkbox" name="accept_data_loss" id="accept-loss" value="on" required />
          <label for="accept-loss">The cluster may lose them</label>
        </div>`;
